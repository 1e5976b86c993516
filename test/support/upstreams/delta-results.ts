/** An edge's attempts at a delta, by their result. */
export async function deltaResults(ops: string): Promise<Readonly<Record<string, number>>> {
  const text = await (await fetch(`http://${ops}/metrics`)).text();
  const counts = text.matchAll(/^meridian_delta_copies_total\{.*result="(\w+)".*\} ([1-9]\d*)$/gm);
  return Object.fromEntries(counts.map(([, result = "", count]) => [result, Number(count)]));
}
