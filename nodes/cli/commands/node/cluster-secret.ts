/** Builds the Kubernetes Secret of the chart's `clusterSecret`, and the steps that replace its CA. */
import { randomBytes } from "node:crypto";
import { Type } from "typebox";
import { Check } from "typebox/schema";
import type { JsonObject } from "../../../../shared/encoding/json.ts";
import { messageOf } from "../../../../shared/oci/errors.ts";
import { parseYaml } from "../../../../shared/yaml/read-yaml.ts";
import { readPemFile, readTextFile } from "../../../platform/files/secret-file.ts";
import { createCa, issueNodeCertificate } from "../../../platform/tls/ca.ts";
import { CA_NAME, certificatePaths } from "../../../platform/tls/certificate-directory.ts";
import { parseCertificates } from "../../../platform/tls/chain.ts";
import { signerOf } from "../../../platform/tls/file-pki.ts";
import { CliError, EXIT, isUserError, usageError } from "../../terminal/cli-error.ts";
import { note, warn } from "../../terminal/output.ts";
import { readNewPassword } from "../../terminal/password.ts";
import type { Session } from "../../terminal/session.ts";

export const SECRET_NAME = "meridian-cluster";
export const STEPS = ["trust", "switch", "drop"] as const;

type Step = (typeof STEPS)[number];
export type SecretOptions = {
  readonly days: number;
  readonly caDir?: string;
  readonly passwordStdin?: true;
  readonly from?: string;
  readonly step?: Step;
  readonly quiet?: true;
};

/** Between the steps `trust` and `drop`, `nextKey` is the key of the new CA. After `switch` it equals `key`. */
type Contents = Readonly<Record<"cas" | "key" | "password", string>> & {
  readonly nextKey?: string | undefined;
  readonly jobsToken?: string | undefined;
};

const SECRET = Type.Object({
  metadata: Type.Object({ name: Type.String() }),
  data: Type.Object({
    "ca.crt": Type.String(),
    "ca.key": Type.String(),
    "jobs-token": Type.Optional(Type.String()),
    "next.key": Type.Optional(Type.String()),
    password: Type.String(),
  }),
});

const ADVICE: Readonly<Record<Step | "create", string>> = {
  create: "Apply this same Secret in every cluster. Whoever has it can join them.",
  trust: "Apply it in every cluster. Once all pods have loaded it, continue with --step switch.",
  switch: "Apply it in every cluster. Once all pods have loaded it, continue with --step drop.",
  drop: "Apply it in every cluster. After a theft, also run meridian user passwd admin and meridian access rotate-key.",
};

/** Returns the manifest. @throws {CliError} */
export async function createSecret(
  name: string | undefined,
  options: SecretOptions,
  session: Session,
): Promise<JsonObject> {
  const { from, step } = options;
  if ((from === undefined) !== (step === undefined)) {
    throw usageError("--from and --step go together", "to replace a CA, begin with --from FILE --step trust");
  }
  try {
    const earlier = from === undefined ? undefined : await readSecret(from);
    const contents =
      earlier !== undefined && step !== undefined
        ? await applyStep(earlier, step, options.days)
        : await newContents(options, session);
    // After `trust` the old CA still signs, and may have expired: that is a reason to replace it.
    const signer = signerOf(contents.cas, contents.nextKey ?? contents.key, "ca.crt", "ca.key");
    await issueNodeCertificate(signer, { node: "test", hosts: [], days: 1 }).catch((cause: unknown) => {
      throw new Error(`cannot sign with this CA: ${messageOf(cause)}`, { cause });
    });
    note(session, options.quiet, ADVICE[step ?? "create"]);
    return manifestOf(name ?? earlier?.name ?? SECRET_NAME, contents);
  } catch (cause) {
    if (isUserError(cause)) throw cause;
    const hint =
      from === undefined
        ? "ca.crt and ca.key must be a valid CA's certificate and key, in PEM format"
        : "give --from the Secret that is in use, and take the steps in order: trust, switch, drop";
    throw new CliError({ exitCode: EXIT.failed, what: messageOf(cause), where: from ?? options.caDir, hint, cause });
  }
}

async function newContents({ caDir, days, passwordStdin }: SecretOptions, session: Session): Promise<Contents> {
  const password = passwordStdin === true ? await readNewPassword(session, true) : randomBytes(18).toHex();
  if (caDir === undefined) {
    const { cert, key } = await createCa(days);
    return { cas: cert, key, password, jobsToken: newJobsToken() };
  }
  const { certFile, keyFile } = certificatePaths(caDir, CA_NAME);
  const cas = parseCertificates(await readPemFile(certFile), certFile).join("");
  warn(session, "every pod gets this CA's key, and can impersonate any server to clients that trust the CA");
  return { cas, key: await readPemFile(keyFile), password, jobsToken: newJobsToken() };
}

function newJobsToken(): string {
  return randomBytes(32).toHex();
}

async function applyStep(contents: Contents, step: Step, days: number): Promise<Contents> {
  const { cas, key, password, nextKey } = contents;
  const signer = signerOf(cas, key, "ca.crt", "ca.key");
  const hasSwitched = nextKey === key;
  if (step === "switch") {
    if (nextKey === undefined || hasSwitched) throw new Error("the Secret has no new CA to switch to");
    return { ...contents, key: nextKey };
  }
  if (nextKey !== undefined && !hasSwitched) throw new Error("the Secret has a new CA that does not sign yet");
  if (step === "drop") {
    // The number of certificates proves nothing: an intermediate CA comes with its root.
    if (!hasSwitched) throw new Error("the Secret has no old CA to drop");
    // Whoever had the old CA's key had the Jobs' token too.
    return { cas: signer.cert, key, password, jobsToken: newJobsToken() };
  }
  const next = await createCa(days);
  return { ...contents, cas: parseCertificates(cas, "ca.crt").join("") + next.cert, nextKey: next.key };
}

async function readSecret(file: string): Promise<Contents & { readonly name: string }> {
  const document = parseYaml(await readTextFile(file));
  // The parser's message would quote the file, and so the key.
  if (document.kind === "invalid") throw new Error("the file is not one YAML or JSON document");
  const secret = document.value;
  if (!Check(SECRET, secret)) throw new Error("the file is not a Secret with ca.crt, ca.key and password in its data");
  const { "ca.crt": cas, "ca.key": key, "jobs-token": jobsToken, "next.key": nextKey, password } = secret.data;
  const contents = { cas: decode(cas), key: decode(key), password: decode(password) };
  const optional = {
    nextKey: nextKey === undefined ? undefined : decode(nextKey),
    jobsToken: jobsToken === undefined ? undefined : decode(jobsToken),
  };
  return { ...contents, ...optional, name: secret.metadata.name };
}

function manifestOf(name: string, { cas, key, password, nextKey, jobsToken }: Contents): JsonObject {
  const data = { "ca.crt": encode(cas), "ca.key": encode(key), password: encode(password) };
  const token = jobsToken === undefined ? {} : { "jobs-token": encode(jobsToken) };
  const next = nextKey === undefined ? {} : { "next.key": encode(nextKey) };
  return { apiVersion: "v1", kind: "Secret", metadata: { name }, data: { ...data, ...token, ...next } };
}

function encode(text: string): string {
  return Buffer.from(text).toString("base64");
}

function decode(base64: string): string {
  return Buffer.from(base64, "base64").toString();
}
