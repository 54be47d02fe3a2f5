// Compares two texts line by line, with the longest common subsequence.

export interface Line {
  change: 'added' | 'removed' | 'same';
  text: string;
}

/** Longer texts are shown as removed and added in full, because the comparison needs this many table cells. */
const CELLS_MAX = 4_000_000;

export function diffLines(oldText: string, newText: string): Line[] {
  const [a, b] = [oldText, newText].map((text) => (text ? text.replace(/\n$/, '').split('\n') : [])) as [
    string[],
    string[],
  ];
  const width = b.length + 1;
  const isSmall = a.length * b.length <= CELLS_MAX;
  const lengths = new Uint16Array(isSmall ? (a.length + 1) * width : 0);
  /** The number of lines that a[i...] and b[j...] have in common. */
  const common = (i: number, j: number) => lengths[i * width + j] ?? 0;
  for (let i = a.length - 1; isSmall && i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--)
      lengths[i * width + j] = a[i] === b[j] ? common(i + 1, j + 1) + 1 : Math.max(common(i + 1, j), common(i, j + 1));
  }

  const lines: Line[] = [];
  for (let i = 0, j = 0; i < a.length || j < b.length;) {
    if (a[i] === b[j]) lines.push({ change: 'same', text: (j++, a[i++]!) });
    else if (j === b.length || (i < a.length && common(i + 1, j) >= common(i, j + 1)))
      lines.push({ change: 'removed', text: a[i++]! });
    else lines.push({ change: 'added', text: b[j++]! });
  }
  return lines;
}
