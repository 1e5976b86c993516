import type { Session } from "../terminal/session.ts";
import { type HttpSettings, httpClientFor } from "./connect.ts";
import { ManagementClient } from "./management-client.ts";
import { findImage, type RegistryImage } from "./registry-image.ts";

export type ManagedImage = { readonly client: ManagementClient; readonly image: RegistryImage };

/** Finds an image, and the management API of its host. @throws {CliError} usage, when `text` names no image. */
export async function findManagedImage(text: string, options: HttpSettings, session: Session): Promise<ManagedImage> {
  const http = httpClientFor(options, session);
  const image = await findImage(text, options, session, http);
  return { client: new ManagementClient(image.client.base, http), image };
}
