import type { Row } from './protocol';

const CHUNK_ROWS = 10_000;

/** Formats a line as COPY does in CSV format (RFC 4180): NULL is an empty field, and the empty string is "". */
export function csvLine(row: Row) {
  const fields = row.map((value) => {
    if (value === null) return '';
    return value === '' || value === '\\.' || /[",\r\n]/.test(value) ? `"${value.replaceAll('"', '""')}"` : value;
  });
  return `${fields.join(',')}\n`;
}

/**
 * Puts an apostrophe before text that a spreadsheet would run as a formula. Some spreadsheets also start a new cell
 * after a semicolon or a tab. Source: OWASP, "CSV Injection".
 */
export function escapeFormulas(value: string) {
  if (/^[+-]?[\d.]+(e[+-]?\d+)?$/.test(value)) return value;
  return value.replace(/^(?=\s*[=+@-])|[;\t](?=[ "]*[=+@-])/g, "$&'");
}

/** Collects rows as two CSV files: one with the exact values, and one that is safe to open in a spreadsheet. */
export class CsvFile {
  /** The number of rows that differ between the two files. */
  rowsWithFormulas = 0;

  private readonly chunks = { exact: [] as Blob[], escaped: [] as Blob[] };
  private lines = { exact: [] as string[], escaped: [] as string[] };

  add(row: Row) {
    const escaped = row.map((value) => value && escapeFormulas(value));
    const hasFormula = escaped.some((value, index) => value !== row[index]);
    const line = csvLine(row);
    if (hasFormula) this.rowsWithFormulas++;
    this.lines.escaped.push(hasFormula ? csvLine(escaped) : line);
    if (this.lines.exact.push(line) === CHUNK_ROWS) this.endChunk();
  }

  parts(kind: 'exact' | 'escaped') {
    this.endChunk();
    return this.chunks[kind];
  }

  /** Turns the lines into Blobs, which a browser can move to disk. */
  private endChunk() {
    const exact = new Blob([this.lines.exact.join('')]);
    this.chunks.exact.push(exact);
    this.chunks.escaped.push(this.rowsWithFormulas > 0 ? new Blob([this.lines.escaped.join('')]) : exact);
    this.lines = { exact: [], escaped: [] };
  }
}
