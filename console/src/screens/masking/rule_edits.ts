// Masking rules, and the unsaved edits to them. docs/reference/openapi.yaml describes the fields.

export const KINDS = {
  keep: 'Keep the value',
  null: 'NULL',
  constant: 'A constant',
  expression: 'An SQL expression',
  email: 'Hash as an email address',
  name: 'Hash as a name',
  number: 'Hash as a number',
  uuid: 'Hash as a UUID',
  empty: 'No rows',
};
export type Kind = keyof typeof KINDS;

export interface ColumnName {
  database_name: string;
  schema_name: string;
  table_name: string;
  column_name: string;
}

export interface Rule extends ColumnName {
  kind: Kind;
  masking_value?: string;
  masking_function?: string;
  join_group?: string;
}

/** The edited rules by keyOf(). Null removes the column's rule. */
export type RuleDrafts = ReadonlyMap<string, Rule | null>;

export const keyOf = (column: ColumnName) =>
  JSON.stringify([column.database_name, column.schema_name, column.table_name, column.column_name]);

/** Returns the name under which the rule for the column's whole table is stored. */
export const tableOf = (column: ColumnName): ColumnName => ({ ...column, column_name: '*' });

export const isHash = (kind: Kind) => ['email', 'name', 'number', 'uuid'].includes(kind);

/** `argument` is the constant, the expression, or the join group of a hash. The other kinds have none. */
export function ruleFor(column: ColumnName, kind: Kind, argument = ''): Rule {
  const { database_name, schema_name, table_name, column_name } = column;
  return {
    database_name,
    schema_name,
    table_name,
    column_name,
    kind,
    ...(kind === 'constant' && { masking_value: argument }),
    ...(kind === 'expression' && { masking_function: argument }),
    ...(isHash(kind) && argument !== '' && { join_group: argument }),
  };
}

export function applyDrafts(rules: Rule[], drafts: RuleDrafts) {
  return [...rules.filter((rule) => !drafts.has(keyOf(rule))), ...[...drafts.values()].filter((rule) => rule !== null)];
}
