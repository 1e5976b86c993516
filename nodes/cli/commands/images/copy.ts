import { AllTagsCopy, type AllTagsOptions, OVERWRITE_HELP } from "../../copy/copy-all-tags.ts";
import { RepositoryCopy } from "../../copy/repository-copy.ts";
import { forPlatform } from "../../images/platform.ts";
import { isFileLocation } from "../../images/source-name.ts";
import { type CliCommand, type HttpOptions, httpCommand } from "../../options.ts";
import { httpClientFor } from "../../remote/connect.ts";
import { findImage, type RegistryImage, readFromRegistry } from "../../remote/registry-image.ts";
import { CliError, EXIT, usageError } from "../../terminal/cli-error.ts";
import type { Session } from "../../terminal/session.ts";
import { shellWord } from "../../terminal/shell-word.ts";
import { noteReferrers, printTransferred } from "./print-transferred.ts";

type CopyOptions = HttpOptions & AllTagsOptions & { readonly allTags?: true };

export function define(program: CliCommand, session: Session): void {
  httpCommand(program, "copy <source> <target>")
    .description(
      "Copy an image between repositories or registries, byte for byte; within one registry nothing is sent.",
    )
    .option("--platform <os/arch>", "only this platform of a multi-platform image")
    .option("--referrers", "also copy signatures, SBOMs and other attachments, including cosign's tags")
    .option("--all-tags", "copy every tag of a repository, as import does; untagged images stay behind")
    .option("--overwrite", `with --all-tags, ${OVERWRITE_HELP}`)
    .examples([
      ["meridian copy 127.0.0.1:5001/hello:v1 127.0.0.1:5001/prod/hello:v1", "layers are mounted, not sent"],
      ["meridian copy old.example.com/app:1 127.0.0.1:5001/app:1", "from another registry"],
      ["meridian copy --referrers staging/app:1 prod/app:1", "with its signatures"],
      ["meridian copy --all-tags old.example.com/app 127.0.0.1:5001/app", "a whole repository"],
    ])
    .action(async (sourceName: string, targetName: string, options: CopyOptions) => {
      refuseFiles(sourceName, targetName, options);
      if (options.overwrite === true && options.allTags !== true) {
        throw usageError("--overwrite needs --all-tags", "leave it out: the copy of one image replaces its tag anyway");
      }
      const { signal } = session;
      const http = httpClientFor(options, session);
      const source = await findImage(sourceName, options, session, http);
      const target = await findImage(targetName, options, session, http);
      if (options.allTags === true) {
        for (const image of [source, target]) expectRepository(image);
        const all = new AllTagsCopy(options, session);
        await all.copy(source, target, await Array.fromAsync(source.client.tags(source.repo, signal)));
        await all.report();
        return;
      }

      const copy = new RepositoryCopy(source, target, options, session);
      const reader = await forPlatform(await readFromRegistry(source, signal), options.platform, signal);
      const transferred = { ...(await copy.copyImage(reader, target)), referrers: copy.referrers };
      noteReferrers(session, options, copy.referrers);
      await printTransferred(session, options, { target, root: reader.root, transferred });
    });
}

/** `oci:disk` is also a valid name of an image, so copying to it would create the repository `oci`. */
function refuseFiles(source: string, target: string, { referrers, platform }: CopyOptions): void {
  const file = [source, target].find(isFileLocation);
  if (file === undefined) return;
  const flags = [
    ...(referrers === true ? ["--referrers"] : []),
    ...(platform === undefined ? [] : ["--platform", platform]),
  ];
  const words = [
    file === source ? "push" : "pull",
    ...flags,
    source,
    isFileLocation(source) && isFileLocation(target) ? "IMAGE" : target,
  ];
  throw usageError(
    `${JSON.stringify(file)} names a directory or an archive, and copy works between registries`,
    `meridian ${words.map(shellWord).join(" ")}; for a repository of that name, write HOST/${file}`,
  );
}

function expectRepository({ hasReference, fullName, client, repo }: RegistryImage): void {
  if (!hasReference) return;
  const what = "--all-tags takes repositories, without a tag or a digest";
  throw new CliError({ exitCode: EXIT.usage, what, where: fullName, hint: `write ${client.address}/${repo}` });
}
