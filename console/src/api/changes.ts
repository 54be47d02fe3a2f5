// The API's objects for diffs, row histories and merge requests. docs/reference/openapi.yaml describes the fields.

/** The values of a row by column name, as PostgreSQL's text. Read them with valueOf(). */
export type Values = Record<string, string | null>;

/** Returns undefined if the row has no such column. A column can have a name such as "constructor". */
export const valueOf = (values: Values | null | undefined, column: string) =>
  values && Object.hasOwn(values, column) ? values[column] : undefined;

export interface Progress {
  phase: string;
  message?: string;
  done?: number;
  /** It is 0 if the amount of work is unknown. */
  total?: number;
}

export interface Job {
  id: string;
  status: 'running' | 'finished' | 'failed' | 'canceled';
  progress?: Progress;
  error?: { message: string };
}

/** A branch at a moment. Without a moment, it means the present. */
export interface StateRequest {
  branch_id: string;
  timestamp?: string;
  lsn?: string;
}

export interface DiffRequest {
  /** The default is the merge base of `to` and its parent. */
  from?: StateRequest;
  to: StateRequest;
  database_name?: string;
  role_name?: string;
}

export interface DiffState extends StateRequest {
  branch_name: string;
  is_merge_base?: boolean;
}

export type Change = 'added' | 'removed' | 'changed';

export interface SchemaChange {
  change: Change;
  kind: string;
  name: string;
  old_name?: string;
  old_definition?: string;
  new_definition?: string;
}

export interface RowCounts {
  rows_added: number;
  rows_removed: number;
  rows_changed: number;
}

export interface DiffTable extends RowCounts {
  id: number;
  name: string;
  old_name?: string;
  columns: { name: string; type: string }[];
  key: string[];
}

/** The lists and the summary exist only when the status is "finished". */
export interface Diff extends Job {
  from: DiffState;
  to: DiffState;
  database_name?: string;
  role_name?: string;
  created_at: string;
  summary: RowCounts & { schema_changes: number; tables_changed: number; not_compared: number };
  schema_changes: SchemaChange[];
  tables: DiffTable[];
  sequences: { name: string; old_value: string | null; new_value: string | null }[];
  not_compared: { kind: string; name: string; reason: string }[];
}

export interface ChangedRow {
  change: Change;
  old: Values | null;
  new: Values | null;
  changed_columns: string[];
  count: number;
  truncated_columns?: string[];
}

export interface RowVersion {
  change: Change | 'unknown';
  values: Values | null;
  changed_columns: string[];
  truncated_columns?: string[];
  xid: number | null;
  lsn: string | null;
  committed_at: string | null;
}

export interface RowHistory extends Job {
  columns?: { name: string; type: string }[];
  versions?: RowVersion[];
  end?: 'limit' | 'created' | 'retention';
}

export interface MergeCounts {
  inserted: number;
  updated: number;
  deleted: number;
  equal: number;
  conflicts: number;
  unresolved: number;
}

export interface Problem {
  kind: string;
  message: string;
  hint?: string;
  detail?: string;
  /** Whether the merge can go on if the request's `accept` has this kind. */
  acceptable?: boolean;
}

export interface Lock {
  schema: string;
  name: string;
  kind: string;
  mode: string;
  blocks: 'reads and writes' | 'writes' | 'writes of the changed rows' | 'schema changes';
  rewritten: boolean;
}

export interface MergeRule {
  /** A name as in SQL, or "*". */
  table: string;
  column: string;
  rule: 'once' | 'sum' | 'greatest' | 'source' | 'target';
}

export interface MergeResult {
  enum_values?: string[];
  tables?: (MergeCounts & { schema: string; name: string })[];
  totals?: MergeCounts;
  sequences?: { schema: string; name: string; from: string; to: string }[];
  problems?: Problem[];
  accepted?: Problem[];
  locks?: Lock[];
  locked_ms?: number;
  not_merged?: { object: string; reason: string }[];
  stored_code?: { object: string; reason: string }[];
}

export interface MergeRequest {
  id: string;
  kind: 'merge' | 'restore_table' | 'revert_transaction' | 'revert_merge';
  title: string;
  description: string;
  source_branch_id: string;
  source_branch_name: string;
  target_branch_id: string;
  target_branch_name: string;
  database_name: string;
  role_name: string;
  tables: string[];
  timestamp?: string;
  lsn?: string;
  xid?: number;
  resolve_all?: 'source' | 'target';
  reverted_merge_request_id?: string;
  status: 'preparing' | 'conflicts' | 'ready' | 'failed' | 'merging' | 'merged' | 'closed';
  revision: number;
  progress?: Progress;
  error?: { message: string };
  source?: { lsn: string };
  base?: { lsn: string; kind: 'fork' | 'merge' | 'undo' };
  diff_id?: string;
  /** Helium generates them. They are empty if there is a migration. */
  scripts?: { before: string; after: string };
  migration?: string | null;
  with_rows?: boolean;
  schema_only?: boolean;
  no_scripts?: boolean;
  accept?: string[];
  conflict_count: number;
  result?: MergeResult;
  approval: { required: boolean; approved: boolean; approved_by?: string };
  created_by: string;
  created_at: string;
  updated_at: string;
  merged_by?: string;
  merged_at?: string;
}

export type Choice = 'source' | 'target' | 'edit';

export interface Conflict {
  id: string;
  version: string;
  schema: string;
  table: string;
  kind: string;
  key: Values;
  columns: string[];
  conflicting_columns: string[];
  base: Values | null;
  source: Values | null;
  target: Values | null;
  truncated?: string[];
  resolution: Choice | null;
  /** The values of the resolution "edit". */
  resolved_values?: Values;
  /** A conflict about a whole table has the number of its rows, and lists the valid choices. */
  count?: number;
  choices?: Choice[];
  stale: boolean;
}
