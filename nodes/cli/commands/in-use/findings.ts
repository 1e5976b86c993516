/** Collects the images in the input of a report, and all in it that was not understood. */
import { type InUseReportJson, REPORT_REFERENCES_MAX } from "../../../../shared/api/in-use.ts";
import { isDigest } from "../../../../shared/oci/digest.ts";
import { formatImageName } from "../../../../shared/oci/image-name.ts";
import { hasVersion, isFullImageName, isImageId, readImageName } from "../../../../shared/oci/image-spelling.ts";
import { isTag } from "../../../../shared/oci/reference.ts";
import { inputError } from "./report-error.ts";

export type ReportedImage = InUseReportJson["images"][number];

/** The cells of a table's row, or the fields of an object. */
export type NameParts = Partial<Readonly<Record<"registry" | "tag" | "digest", unknown>>>;

const EXAMPLES_MAX = 20;
const EXAMPLE_LENGTH_MAX = 200;
/** `${TAG:-v1}` in a Compose file. */
const VARIABLE_WITH_DEFAULT = /\$\{\w+:?-([^}]{0,255})\}/g;

/** What separates a name from a flag, and from other names in a list or in JSON. */
const MENTION_SEPARATOR = /[\s,;="'{}[\]]+/;
/** A URL may have a password, and names no image. */
const OTHER_SCHEME = /^(?!(?:docker|oci):)[^/]*:\/\//;
const REFERENCE_LENGTH_MAX = 1024;

export class Findings {
  /** Each `OS/ARCH`. */
  readonly platforms = new Set<string>();
  /** By kind of Kubernetes object, whether any had an image. */
  readonly kinds = new Map<string, boolean>();
  /** Words beside a name that may be anything, such as the name of a pod. */
  readonly skipped = new Set<string>();
  /** The running digests, by reference. */
  readonly #images = new Map<string, Set<string>>();
  readonly #mentions = new Set<string>();
  readonly #imageIds = new Set<string>();
  readonly #unrecognized = new Set<string>();

  /** Adds text that stands where an image is expected. `parts` complete the name. @throws {CliError} at the limit. */
  add(text: string, { registry, tag, digest }: NameParts = {}): void {
    const name = readImageName(typeof registry === "string" && registry !== "" ? `${registry}/${text}` : text);
    if (name === undefined) return this.#addUnrecognized(text);
    const running = name.digest === undefined && typeof digest === "string" && isDigest(digest) ? digest : undefined;
    const isBare = !hasVersion(name);
    if (isBare && tag === "<none>" && running !== undefined) return this.add(`${formatImageName(name)}@${running}`);
    const tagged = isBare && typeof tag === "string" && isTag(tag) ? { ...name, tag } : name;
    const digests = this.#images.getOrInsert(formatImageName(tagged), new Set());
    if (running !== undefined) digests.add(running);
    this.#expectBelowLimit();
  }

  /** Adds the full names in a variable or an argument, as an operator has them for the pods that it starts. */
  mention(text: string): void {
    for (const word of text.includes("/") ? text.split(MENTION_SEPARATOR) : []) {
      const isName = word.length <= REFERENCE_LENGTH_MAX && !OTHER_SCHEME.test(word) && isFullImageName(word);
      const name = isName ? readImageName(word) : undefined;
      if (name !== undefined) this.#mentions.add(formatImageName(name));
    }
    this.#expectBelowLimit();
  }

  /** The names that only variables and arguments have. */
  mentions(): ReportedImage[] {
    return Array.from(this.#mentions.difference(this.#images), (reference) => ({ reference, isMention: true }));
  }

  #expectBelowLimit(): void {
    if (Math.max(this.#images.size, this.#mentions.size) <= REPORT_REFERENCES_MAX) return;
    const what = `a report holds at most ${REPORT_REFERENCES_MAX} references, and the input has more`;
    throw inputError(what, "split it into several lists");
  }

  /** Has no repeats. A reference with a running digest includes its tag. */
  images(): ReportedImage[] {
    return [...this.#images].flatMap(([reference, digests]) =>
      digests.size === 0 ? { reference } : [...digests].map((digest) => ({ reference, digest })),
    );
  }

  warnings(): readonly string[] {
    const bare = this.images().filter(
      ({ reference, digest }) => digest === undefined && !hasVersion(readImageName(reference)),
    );
    const emptyKinds = [...this.kinds].filter(([, hasImage]) => !hasImage).map(([kind]) => kind);
    return [
      ...listed(
        "not the name of an image",
        [...this.#unrecognized].map((text) => JSON.stringify(text)),
      ),
      ...listed("an image ID protects nothing, so report NAME@DIGEST in place of", [...this.#imageIds]),
      ...listed(
        "read as :latest, because they have no tag or digest",
        bare.map(({ reference }) => reference),
      ),
      ...listed("not read as images, because they have no host, tag or digest", [...this.skipped]),
      ...listed("no image was found in these kinds", emptyKinds),
    ];
  }

  #addUnrecognized(text: string): void {
    if (isImageId(text)) return void this.#imageIds.add(text);
    this.#unrecognized.add(text);
    // What can be read is protected: the default of a variable, and the tag before a shortened digest.
    const withDefaults = text.replaceAll(VARIABLE_WITH_DEFAULT, "$1");
    const readable = [withDefaults, withDefaults.replace(/@.*/, "")].find((one) => hasVersion(readImageName(one)));
    if (readable !== undefined) this.add(readable);
  }
}

function listed(problem: string, all: readonly string[]): readonly string[] {
  const examples = all.slice(0, EXAMPLES_MAX).map((text) => text.slice(0, EXAMPLE_LENGTH_MAX));
  const rest = all.length > EXAMPLES_MAX ? `, and ${all.length - EXAMPLES_MAX} more` : "";
  return all.length === 0 ? [] : [`${problem}: ${examples.join(", ")}${rest}`];
}
