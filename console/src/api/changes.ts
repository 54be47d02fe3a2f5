// The API's objects for diffs, row histories and merge requests. docs/reference/openapi.yaml describes the fields.

import type { Schemas } from './types';

/** The values of a row by column name, as PostgreSQL's text. Read them with valueOf(). */
export type Values = Record<string, string | null>;

/** Returns undefined if the row has no such column. A column can have a name such as "constructor". */
export const valueOf = (values: Values | null | undefined, column: string) =>
  values && Object.hasOwn(values, column) ? values[column] : undefined;

export type Progress = Schemas['JobProgress'];
export type Job = Pick<Diff, 'id' | 'status' | 'progress' | 'error'>;

/** A branch at a moment. Without a moment, it means the present. */
export type StateRequest = Schemas['RequestedState'];

export interface DiffRequest {
  /** The default is the merge base of `to` and its parent. */
  from?: StateRequest;
  to: StateRequest;
  database_name?: string;
  role_name?: string;
}

export type DiffState = Schemas['DiffState'];
export type Change = 'added' | 'removed' | 'changed';
export type SchemaChange = Schemas['SchemaChange'];
export type RowCounts = Pick<DiffTable, 'rows_added' | 'rows_removed' | 'rows_changed'>;
export type DiffTable = Schemas['DiffTable'];

/** The lists and the summary exist only when the status is "finished". */
export type Diff = Schemas['Diff'] &
  Required<Pick<Schemas['Diff'], 'summary' | 'schema_changes' | 'tables' | 'sequences' | 'not_compared'>>;
export type ChangedRow = Schemas['DiffRow'];
export type RowVersion = Schemas['RowVersion'];
export type RowHistory = Schemas['RowHistory'];
export type MergeCounts = Schemas['MergeCounts'];
export type Problem = Schemas['MergeProblem'];
export type Lock = Schemas['MergeLock'];
export type MergeRule = Schemas['MergeRule'];
/** The totals have the same form as the counts of a table, but no name. */
export type MergeResult = Omit<Schemas['MergeResult'], 'tables'> & { tables?: Required<MergeCounts>[] };
export type MergeRequest = Omit<Schemas['MergeRequest'], 'result'> & { result?: MergeResult };
export type Choice = 'source' | 'target' | 'edit';
export type Conflict = Schemas['MergeConflict'];
