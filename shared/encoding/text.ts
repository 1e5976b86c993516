/** Decodes UTF-8 or UTF-16, drops a byte order mark, and ends every line with LF. */
export function decodeText(source: Uint8Array | string): string {
  const text = typeof source === "string" ? source : new TextDecoder(encodingOf(source)).decode(source);
  return text.replace(/^\uFEFF+/, "").replaceAll(/\r\n?/g, "\n");
}

/** Detects it from the BOM, or the zero byte of a leading ASCII character. Source: YAML 1.2, "Character Encodings". */
function encodingOf([first, second]: Uint8Array): string {
  if ((first === 0xfe && second === 0xff) || first === 0) return "utf-16be";
  return (first === 0xff && second === 0xfe) || second === 0 ? "utf-16le" : "utf-8";
}
