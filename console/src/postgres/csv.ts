import type { Row } from './protocol';

/** Formats a line as COPY does in CSV format (RFC 4180): NULL is an empty field, and the empty string is "". */
export function csvLine(row: Row) {
  const fields = row.map((value) => {
    if (value === null) return '';
    return value === '' || value === '\\.' || /[",\r\n]/.test(value) ? `"${value.replaceAll('"', '""')}"` : value;
  });
  return `${fields.join(',')}\n`;
}
