// Builds the statements that browse and edit a table.

import type { Table, TableColumn } from '../../postgres/catalog';
import type { Row, Value } from '../../postgres/protocol';
import { quoteName, quoteTable, quoteValue } from '../../postgres/quote';

export const OPERATORS = ['=', '<>', '<', '<=', '>', '>=', 'contains', 'is null', 'is not null'] as const;
export interface Filter {
  column: string;
  operator: (typeof OPERATORS)[number];
  value: string;
}

/** A pending change of one row. A new row has no `original`, and a deleted row has no `values`. */
export interface Edit {
  original?: Row;
  /** An undefined value stands for the column's default. */
  values?: (Value | undefined)[];
}

export const needsValue = (operator: Filter['operator']) => !operator.startsWith('is ');

/** Returns the value for the text of an edited cell. An emptied cell is NULL, unless the column holds strings. */
export const cellValue = (column: TableColumn, text: string) => (text === '' && !column.isText ? null : text);

/** Reads the filters from a URL, which anybody may have written. It drops all that are not valid for the table. */
export function parseFilters(json: string | undefined, table: Table): Filter[] {
  try {
    return (JSON.parse(json ?? '[]') as Filter[]).filter(
      ({ column, operator, value }) =>
        table.columns.some(({ name }) => name === column) && OPERATORS.includes(operator) && typeof value === 'string',
    );
  } catch {
    return [];
  }
}

/** Reads the values of a primary key from a URL. Returns them by column name, or undefined if they do not fit. */
export function parseRowKey(json: string | undefined, table: Table) {
  const names = table.columns.filter(({ isKey }) => isKey).map(({ name }) => name);
  try {
    const values: unknown[] = JSON.parse(json ?? '');
    if (names.length === 0 || values.length !== names.length || !values.every((value) => typeof value === 'string'))
      return undefined;
    return Object.fromEntries(names.map((name, index) => [name, values[index]!]));
  } catch {
    return undefined;
  }
}

function condition({ column, operator, value }: Filter) {
  if (operator === 'contains')
    return `${quoteName(column)}::text ILIKE ${quoteValue(`%${value.replace(/[\\%_]/g, '\\$&')}%`)}`;
  return needsValue(operator)
    ? `${quoteName(column)} ${operator} ${quoteValue(value)}`
    : `${quoteName(column)} ${operator.toUpperCase()}`;
}

export function selectSql(table: Table, filters: Filter[], sort: { column: string; descending: boolean } | undefined) {
  // The primary key makes the order unique, so that pages neither repeat nor skip rows.
  const order = table.columns
    .filter(({ name, isKey }) => isKey && name !== sort?.column)
    .map(({ name }) => quoteName(name));
  if (sort) order.unshift(quoteName(sort.column) + (sort.descending ? ' DESC' : ''));
  return [
    `SELECT ${table.columns.map(({ name }) => quoteName(name)).join(', ')}`,
    `FROM ${quoteTable(table)}`,
    filters.length > 0 && `WHERE ${filters.map(condition).join(' AND ')}`,
    order.length > 0 && `ORDER BY ${order.join(', ')}`,
  ]
    .filter(Boolean)
    .join('\n');
}

function editSql(table: Table, { original, values }: Edit) {
  const columns = table.columns.map((column, index) => ({
    ...column,
    name: quoteName(column.name),
    old: original?.[index],
    value: values?.[index],
  }));
  const literal = (value: Value | undefined) => (value === undefined ? 'DEFAULT' : quoteValue(value));
  if (!original) {
    const given = columns.filter(({ value }) => value !== undefined);
    if (given.length === 0) return `INSERT INTO ${quoteTable(table)} DEFAULT VALUES`;
    const names = given.map(({ name }) => name).join(', ');
    const literals = given.map(({ value }) => literal(value)).join(', ');
    return `INSERT INTO ${quoteTable(table)} (${names}) VALUES (${literals})`;
  }
  const key = columns
    .filter(({ isKey }) => isKey)
    .map(({ name, old }) => `${name} = ${literal(old)}`)
    .join(' AND ');
  if (key === '') throw new Error('A row of a table without a primary key cannot be identified.');
  if (!values) return `DELETE FROM ${quoteTable(table)} WHERE ${key}`;
  const changed = columns.filter(({ old, value }) => value !== old);
  if (changed.length === 0) return undefined;
  const assignments = changed.map(({ name, value }) => `${name} = ${literal(value)}`).join(', ');
  return `UPDATE ${quoteTable(table)} SET ${assignments} WHERE ${key}`;
}

/** Returns one statement for each changed row. Deletions come first, so that their unique values are free. */
export function editStatements(table: Table, edits: Edit[]) {
  const rank = (edit: Edit) => (!edit.values ? 0 : edit.original ? 1 : 2);
  return [...edits].sort((a, b) => rank(a) - rank(b)).flatMap((edit) => editSql(table, edit) ?? []);
}
