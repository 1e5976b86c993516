/** Predicts why the caller's write to a repository would be refused, for the responses from which the console offers it. */
import { API_PREFIX } from "../../../shared/api/endpoint.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Operations } from "../../wiring/operations.ts";
import type { Call } from "../request/call.ts";
import { expectWriteAllowed } from "../request/read-only.ts";

type Write = {
  readonly access: "push" | "delete";
  readonly repo: RepositoryName;
  readonly check?: () => Promise<void> | void;
};

/** Returns the message of the refusal; `undefined` if there would be none, or only one that a retry may overcome. */
export async function refusalOf(
  { caller }: Pick<Call, "caller">,
  { restrictions, checkWrites }: Operations,
  { access, repo, check }: Write,
): Promise<string | undefined> {
  if (!caller.may(access, repo)) return `${caller.name} lacks the ${access} permission on ${repo}`;
  try {
    expectWriteAllowed({ method: "POST", path: `${API_PREFIX}/repositories/<name>` }, restrictions);
    if (access === "delete") checkWrites.anyDelete();
    await check?.();
    return undefined;
  } catch (cause) {
    if (!(cause instanceof RegistryError)) throw cause;
    return cause.code === "UNAVAILABLE" ? undefined : cause.message;
  }
}

/** Whether the caller can move tags of the repository at this node. */
export async function canPush(
  call: Pick<Call, "caller">,
  operations: Operations,
  repo: RepositoryName,
): Promise<boolean> {
  const check = (): void => operations.checkWrites.anyPush(repo);
  return (await refusalOf(call, operations, { access: "push", repo, check })) === undefined;
}
