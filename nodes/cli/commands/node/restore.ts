import { resolve } from "node:path";
import { Option } from "commander";
import type { NodeConfig } from "../../../../shared/config/config.ts";
import { formatSize } from "../../../../shared/format.ts";
import { TOTAL_LOSS_ADVICE } from "../../../../shared/status/restore-text.ts";
import { BackupDirectory } from "../../backup/backup-directory.ts";
import { backupFailure } from "../../backup/backup-failure.ts";
import { declareTotalLoss } from "../../backup/declare-total-loss.ts";
import { restoreBackup } from "../../backup/restore-backup.ts";
import { describeGaps, describePartlyCached, summarizeGaps, unacceptedGaps } from "../../backup/snapshot-gaps.ts";
import { loadConfig } from "../../config/load-config.ts";
import { type CliCommand, type OutputOptions, withOutputOptions } from "../../options.ts";
import { prepareService, readService, startRestored } from "../../setup/restored-service.ts";
import { CliError, EXIT, usageError } from "../../terminal/cli-error.ts";
import { note, printResult, warn } from "../../terminal/output.ts";
import { createProgress } from "../../terminal/progress.ts";
import { getEnv, type Session } from "../../terminal/session.ts";

type RestoreOptions = OutputOptions & {
  readonly data?: string;
  readonly config?: string;
  readonly snapshot?: string;
  readonly partial?: true;
  readonly totalLoss?: true;
  readonly systemd?: true;
};

export function define(program: CliCommand, session: Session): void {
  withOutputOptions(program.command("restore"))
    .description("Verify a backup and restore it into an empty data directory, on which a node can then be started.")
    .argument("[dir]", "a directory that meridian backup has written")
    .option("--data <dir>", "the new or empty data directory; else that of the configuration")
    .option(
      "-c, --config <file>",
      "the node's configuration, else MERIDIAN_CONFIG; blobs go to its bucket, if it has one",
    )
    .option("--snapshot <name>", "a snapshot other than the latest")
    .option("--partial", "leave out damaged blobs instead of failing, and name the images that are lost")
    .option(
      "--total-loss",
      "declare all other members lost for good, so that the node does not wait for them; without a directory, for a node that is restored already",
    )
    .addOption(
      new Option(
        "--systemd",
        "also install and start the service, by default from /etc/meridian; needs root",
      ).conflicts("data"),
    )
    .examples([
      ["meridian restore /backups/eu-1 --systemd", "as root, with the saved /etc/meridian in place"],
      ["meridian restore /backups/eu-1 --data ./data", "the latest snapshot"],
      ["meridian restore /backups/eu-1 --config eu-1.yaml", "into the node's data directory and bucket"],
      ["meridian restore /backups/eu-1 --systemd --total-loss", "when no other node is left"],
      ["meridian restore --total-loss --systemd", "end the wait of a node that is restored already"],
    ])
    .action(async (dir: string | undefined, options: RestoreOptions) => {
      await (dir === undefined ? endWait(options, session) : restore(dir, options, session));
    });
}

async function endWait(options: RestoreOptions, session: Session): Promise<void> {
  if (options.totalLoss !== true || options.snapshot !== undefined || options.partial === true) {
    throw usageError("the backup's directory is missing", "name a directory that meridian backup has written");
  }
  const { config } = await (options.systemd === true
    ? readService(options.config, session)
    : loadConfig(options.config, session.environment));
  const data = resolve(options.data ?? config.data);
  await declareTotalLoss(data).catch((cause: unknown) => {
    throw backupFailure(cause, data);
  });
  const text = `declared a total loss in ${data}: a restored node there no longer waits for other members\n`;
  await printResult(session, options.format, { value: { data }, text });
}

/** A spare directory is for a rescue or a rehearsal, which must not write to a live node's bucket by accident. */
function expectNoBucket({ storage, node }: NodeConfig, { environment }: Session): void {
  const file = getEnv(environment, "MERIDIAN_CONFIG");
  if (file === undefined || storage.driver === "filesystem") return;
  throw usageError(
    `--data is not the directory of ${node}, but MERIDIAN_CONFIG would send the layers to that node's bucket`,
    `unset MERIDIAN_CONFIG to restore into the directory alone, or add --config ${file} to use the bucket`,
  );
}

async function restore(dir: string, options: RestoreOptions, session: Session): Promise<void> {
  const service = options.systemd === true ? await prepareService(options.config, session) : undefined;
  const { config } = service ?? (await loadConfig(options.config, session.environment));
  const target = { ...config, data: resolve(options.data ?? config.data) };
  if (options.config === undefined && target.data !== resolve(config.data)) expectNoBucket(config, session);
  const progress = createProgress(session, options.quiet);
  const result = await restoreBackup(
    {
      directory: new BackupDirectory(dir),
      target,
      isPartial: options.partial === true,
      isTotalLoss: options.totalLoss === true,
      progress,
      warn: (message) => warn(session, message),
      signal: session.signal,
    },
    options.snapshot,
  )
    .catch((cause: unknown) => {
      throw backupFailure(cause, target.data);
    })
    .finally(() => progress.end());

  const { snapshot, node, data, bytes, missing, damaged, incomplete, excluded, behind, forgotten, partlyCached } =
    result;
  const isComplete = [damaged, incomplete, excluded, behind, partlyCached.images].every(({ length }) => length === 0);
  const text = `restored snapshot ${snapshot} of ${node} into ${data}: metadata, small blobs, and ${formatSize(bytes)} of larger blobs${isComplete ? ", all verified" : ""}\n${describePartlyCached(partlyCached)}${describeGaps(result)}`;
  await printResult(session, options.format, { value: result, text });
  if (missing.length > 0) {
    note(session, options.quiet, `blobs that the snapshot lacks: ${missing.length}; only other nodes can provide them`);
  }
  if (behind.length > 0) {
    warn(session, `the node had not caught up with ${behind.join(", ")}: images pushed there may be missing`);
  }
  for (const name of forgotten) {
    warn(session, `the node had lost changes, as by a wipe, before this snapshot; --snapshot ${name} has them`);
  }
  if (result.usedPrefix !== undefined) {
    const wait = `the node deletes nothing in ${result.usedPrefix} until the other members accept it in the original's place`;
    warn(
      session,
      `${wait}. If no other member is left, and this is no rehearsal, run meridian gc claim ${target.node}`,
    );
  }
  if (result.waitsFor.length > 0) {
    const wait = `the node serves nobody until it has caught up with ${result.waitsFor.join(" or ")}`;
    note(session, options.quiet, `${wait}; ${TOTAL_LOSS_ADVICE}`);
  }
  if (service !== undefined) await startRestored(service, options.quiet, session);
  const what =
    damaged.length > 0
      ? `the restore left out ${damaged.length} of the blobs as damaged, such as ${damaged[0]}`
      : summarizeGaps(unacceptedGaps(result, result.accepted));
  if (what === undefined) return;
  const hint =
    "all else is restored, and a node on it fetches what other nodes hold; take the rest from another node's backup, or push it again";
  throw new CliError({ exitCode: EXIT.partial, what, where: dir, hint });
}
