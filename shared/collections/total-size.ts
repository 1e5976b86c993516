export function totalSize(items: Iterable<{ readonly size: number }>): number {
  return Iterator.from(items).reduce((sum, { size }) => sum + size, 0);
}
