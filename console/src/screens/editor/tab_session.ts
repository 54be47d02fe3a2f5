// The SQL session of one tab of the editor. It connects at the first run, and again after the endpoint has suspended.

import { queryClient } from '../../api/client';
import { type Connection, PostgresError, type Sink, type TransactionStatus } from '../../postgres/connection';
import { CsvFile } from '../../postgres/csv';
import { type Column, type Notice, type Row, decodeRow } from '../../postgres/protocol';
import { type Target, connect } from '../../postgres/sessions';
import { type Statement, errorRange } from '../../postgres/statements';
import { Store } from '../../ui/store';
import { type Plan, parsePlan } from './plan';
import { type Commit, QUERY_TAG, TransactionLog } from './statement_log';

export const PAGE_ROWS = 1000;
// The limits for one run. Rows beyond them are counted, but not held in memory.
const ROWS_MAX = 100_000;
const BYTES_MAX = 64 << 20;
const MESSAGES_MAX = 500;
const RESULTS_MAX = 50;
// An open cursor holds locks and keeps the endpoint awake, so it is closed after this time without a fetch.
const CURSOR_IDLE_MS = 30_000;

// The commands of psql that only describe objects. Others, such as \connect, change the meaning of what follows them.
const DESCRIBING_COMMAND = /^\\(d[A-Za-z+]*|(l|list|sf|sv|z)\+?|\?)(\s|$)/;

// The statements that commit, or that may get a tag that matches QUERY_TAG. Others, such as SET TRANSACTION, must not
// be preceded by a query in their transaction.
const COMMIT_OR_QUERY = /^(\(|(commit|end|select|with|values|table|explain|copy|execute|create|fetch)\b)/i;

export type RunMode = 'run' | 'explain' | 'analyze';

export interface Result {
  id: number;
  sql: string;
  columns?: Column[];
  rows: Row[];
  /** The number of rows that the server has sent. */
  rowCount: number;
  /** "open" means that more rows can be fetched, and "closed" that the statement was stopped before its last row. */
  cursor: 'finished' | 'open' | 'closed';
  /** The output of a backslash command or of COPY TO STDOUT. */
  text?: string;
  plan?: Plan;
  tag: string;
  durationMs: number;
}

export interface RunError {
  notice: Notice;
  range?: { from: number; to: number };
}

export interface SessionState {
  phase: 'idle' | 'connecting' | 'running' | 'fetching';
  transaction: TransactionStatus;
  results: Result[];
  messages: Notice[];
  error?: RunError;
  /** Explains that the previous session ended, and what that means. */
  warning?: string;
  runs: number;
}

let lastResultId = 0;

function noticeOf(error: unknown): Notice {
  return error instanceof PostgresError
    ? error.notice
    : { severity: 'ERROR', code: '', message: (error as Error).message };
}

/** Runs `work` in a transaction or a subtransaction, and then rolls that back. */
async function withRollback<T>(connection: Connection, work: () => Promise<T>) {
  const isNested = connection.status !== 'idle';
  await connection.query(isNested ? 'SAVEPOINT helium_console' : 'BEGIN');
  try {
    return await work();
  } finally {
    await connection.query(isNested ? 'ROLLBACK TO helium_console' : 'ROLLBACK');
    if (isNested) await connection.query('RELEASE helium_console');
  }
}

/**
 * Returns a value that changes when this transaction writes a row, also of a catalog, or uses a sequence. The end of the
 * WAL serves only without statistics, because other sessions move it too.
 */
async function ownWrites(connection: Connection) {
  const { rows } = await connection.query(
    `SELECT pg_catalog.current_setting('track_counts'), pg_catalog.sum(CASE relkind
       WHEN 'S' THEN pg_catalog.pg_stat_get_xact_blocks_fetched(oid)
       ELSE pg_catalog.pg_stat_get_xact_tuples_inserted(oid) + pg_catalog.pg_stat_get_xact_tuples_updated(oid) +
            pg_catalog.pg_stat_get_xact_tuples_deleted(oid) END * oid::pg_catalog.int8::numeric)
     FROM pg_catalog.pg_class WHERE relkind IN ('r', 'm', 'S')`,
  );
  return rows[0]![0] === 'on' ? rows[0]![1] : walPosition(connection);
}

/** Returns the end of the WAL, which is "0/0" on a read-only compute. */
async function walPosition(connection: Connection) {
  const { rows } = await connection.query(
    "SELECT CASE WHEN pg_catalog.pg_is_in_recovery() THEN '0/0' ELSE pg_catalog.pg_current_wal_insert_lsn() END",
  );
  return rows[0]![0]!;
}

/** Says where exportCsv() gets the rows of a result. "partial" means that it can export only the rows in memory. */
export function exportSource({ cursor, rows, rowCount, tag }: Result) {
  if (rows.length === rowCount && cursor !== 'closed') return cursor === 'open' ? 'cursor' : 'memory';
  return tag === 'SELECT' ? 'new run' : 'partial';
}

export class TabSession {
  readonly state = new Store<SessionState>({ phase: 'idle', transaction: 'idle', results: [], messages: [], runs: 0 });
  /** When the latest run started, in milliseconds since 1970. */
  startedAt = 0;

  private connection?: Connection;
  private results: Result[] = [];
  private messages: Notice[] = [];
  private held = { rows: 0, bytes: 0 };
  private cursor?: { result: Result; timer: number };
  private closingCursor: Promise<void> = Promise.resolve();
  private isCancelled = false;
  private isClosed = false;
  private hasLostTransaction = false;
  private transactionLog = new TransactionLog();

  /** `onCommit` gets the statements of each transaction that the user commits, except those that only read. */
  constructor(
    readonly target: Target,
    private readonly onCommit?: (commit: Commit) => void,
  ) {}

  /** Whether closing the session would interrupt a statement or roll back a transaction. */
  get hasWork() {
    return this.state.get().phase !== 'idle' || this.state.get().transaction !== 'idle';
  }

  /**
   * Runs the statements one by one, and stops at the first error. Returns whether all succeeded. A statement that is
   * not in the editor has `from: -1`.
   */
  async run(statements: Statement[], mode: RunMode) {
    if (this.state.get().phase !== 'idle') return false;
    this.isCancelled = false;
    this.startedAt = Date.now();
    [this.results, this.messages, this.held] = [[], [], { rows: 0, bytes: 0 }];
    this.publish({ phase: 'running', error: undefined, warning: undefined, runs: this.state.get().runs + 1 });
    let current: Statement | undefined;
    let error: RunError | undefined;
    let mayChangeSchema = false;
    try {
      await this.closeCursor();
      this.checkTransaction(statements[0]!);
      const connection = await this.connect();
      for (current of statements) {
        if (this.isCancelled) throw new Error('The run was cancelled before this statement.');
        const result: Result = {
          id: ++lastResultId,
          sql: current.text,
          rows: [],
          rowCount: 0,
          cursor: 'finished',
          tag: '',
          durationMs: 0,
        };
        const start = performance.now();
        if (current.text.startsWith('\\')) await this.describe(connection, current.text, result);
        else if (mode === 'run') await this.execute(connection, current.text, result, current === statements.at(-1));
        else await this.explain(connection, current.text, result, mode === 'analyze');
        result.durationMs = performance.now() - start;
        mayChangeSchema ||= !result.columns && !/^(INSERT|UPDATE|DELETE|BEGIN|SET|EXPLAIN|\\)/.test(result.tag);
        if (result.columns || result.text !== undefined || result.plan)
          this.results = [...this.results.slice(1 - RESULTS_MAX), result];
        this.addMessage({ severity: 'OK', code: '', message: result.tag, detail: current.text.slice(0, 200) });
      }
    } catch (failure) {
      const notice = noticeOf(failure);
      error = { notice, range: current && current.from >= 0 ? errorRange(current, notice.position) : undefined };
      this.addMessage(notice);
    }
    this.publish({ phase: 'idle', error });
    const refetchType = mayChangeSchema && this.connection?.status === 'idle' ? 'active' : 'none';
    void queryClient.invalidateQueries({ queryKey: ['sql', this.target], refetchType });
    return error === undefined;
  }

  /** Whether fetchPage() would add rows. */
  get canFetch() {
    return this.cursor !== undefined && this.held.rows < ROWS_MAX && this.held.bytes < BYTES_MAX;
  }

  fetchPage() {
    if (this.canFetch) return this.fetch(PAGE_ROWS);
  }

  /** Returns a result as CSV, including the rows that are not in memory. Returns undefined if that fails. */
  async exportCsv(shown: Result) {
    const source = exportSource(shown);
    const file = new CsvFile();
    const add = (body: Uint8Array) => file.add(decodeRow(body));
    file.add(shown.columns!.map((column) => column.name));
    if (source === 'new run') return (await this.runAgain(shown.sql, add)) ? file : undefined;
    for (const row of shown.rows) file.add(row);
    return source !== 'cursor' || (await this.fetch(0, add)) ? file : undefined;
  }

  cancel() {
    this.isCancelled = true;
    this.connection?.cancel();
  }

  close() {
    this.isClosed = true;
    if (this.state.get().phase !== 'idle') this.cancel();
    clearTimeout(this.cursor?.timer);
    this.connection?.close();
  }

  private async connect(nextPhase: 'running' | 'fetching' = 'running') {
    if (this.connection && !this.connection.closeReason) return this.connection;
    const isReconnect = this.connection !== undefined;
    this.publish({ phase: 'connecting' });
    const connection = (this.connection = await connect(this.target));
    if (this.isClosed) connection.close();
    connection.onNotice = (notice) => {
      this.addMessage(notice);
      if (this.state.get().phase === 'idle') this.publish();
    };
    connection.onClose = (reason) => {
      clearTimeout(this.cursor?.timer);
      this.cursor = undefined;
      const lostTransaction = connection.status !== 'idle' && this.state.get().phase === 'idle';
      this.hasLostTransaction = lostTransaction;
      this.publish(
        lostTransaction ? { warning: `The session ended, so its transaction was rolled back: ${reason.message}` } : {},
      );
    };
    const warnings = [
      isReconnect && 'This is a new session. Settings and temporary tables of the previous one are gone.',
      connection.isFixedInTime &&
        this.target.at === '' &&
        'This tab shows the protected branch as it is now, and will not see later changes. A new tab will.',
    ];
    this.publish({ phase: nextPhase, warning: warnings.filter(Boolean).join(' ') || undefined });
    return connection;
  }

  /** Refuses the first run after a transaction was lost, because the user may expect that it can be rolled back. */
  private checkTransaction(first: Statement) {
    const wasLost = this.hasLostTransaction;
    this.hasLostTransaction = false;
    if (wasLost && !/^(begin|start|rollback)\b/i.test(first.text))
      throw new Error(
        'Nothing was run, because the session had ended and its transaction was rolled back. ' +
          'The next run starts a new session, outside a transaction.',
      );
  }

  private async execute(connection: Connection, sql: string, result: Result, isLast: boolean) {
    const sink = this.sinkFor(result);
    const wasIdle = connection.status === 'idle';
    if (wasIdle) this.transactionLog = new TransactionLog();
    const needsLsn = this.onCommit && (wasIdle || (connection.status === 'open' && COMMIT_OR_QUERY.test(sql)));
    const lsn = needsLsn ? await walPosition(connection) : '';
    const earlierWrites = needsLsn && !wasIdle ? await ownWrites(connection) : '';
    let tag = await connection.start(sql, isLast ? PAGE_ROWS : 0, sink);
    // A statement that writes must reach its end and commit now, not when the user stops scrolling.
    if (tag === undefined && (await connection.hasWritten())) tag = await connection.fetch(0, sink);
    result.tag = tag?.replace(/^SELECT \d+$/, (count) => (result.columns ? 'SELECT' : count)) ?? 'SELECT';
    if (tag === undefined) return this.keepCursor(result);
    let hasWritten = this.onCommit !== undefined && QUERY_TAG.test(tag) && (await connection.hasWritten());
    await connection.finish();
    // An earlier statement of the transaction may have been the one that wrote.
    if (hasWritten && !wasIdle) hasWritten = (await ownWrites(connection)) !== earlierWrites;
    if (this.onCommit) {
      const statements = this.transactionLog.add({ sql, tag, hasWritten, status: connection.status });
      if (statements.length > 0) this.onCommit({ database: this.target.database, lsn, statements });
    }
    if (result.columns?.[0]?.name === 'QUERY PLAN') result.plan = parsePlan(result.rows[0]?.[0] ?? '');
  }

  private async explain(connection: Connection, sql: string, result: Result, analyze: boolean) {
    const prefix = `EXPLAIN (${analyze ? 'ANALYZE, BUFFERS, ' : ''}FORMAT JSON) `;
    try {
      const { rows } = await withRollback(connection, () => connection.query(prefix + sql));
      result.plan = parsePlan(rows[0]?.[0] ?? '');
      result.tag = 'EXPLAIN';
    } catch (error) {
      if (error instanceof PostgresError && error.notice.position) error.notice.position -= prefix.length;
      throw error;
    }
  }

  /** Passes all rows of a query to `row`. The transaction is read-only, so a query that writes is not repeated. */
  private async runAgain(sql: string, row: Sink['row']) {
    if (this.state.get().phase !== 'idle') return false;
    this.publish({ phase: 'fetching', error: undefined });
    let error: RunError | undefined;
    try {
      await this.closeCursor();
      const connection = await this.connect('fetching');
      await withRollback(connection, async () => {
        await connection.query('SET TRANSACTION READ ONLY');
        await connection.start(sql, 0, { row });
        await connection.finish();
      });
    } catch (failure) {
      error = { notice: noticeOf(failure) };
    }
    this.publish({ phase: 'idle', error });
    return error === undefined;
  }

  private async describe(connection: Connection, command: string, result: Result) {
    if (!DESCRIBING_COMMAND.test(command))
      throw new Error(
        `The console cannot run ${command.split(/\s/)[0]}. ` +
          "It has only psql's commands that describe objects, such as \\d.",
      );
    const { describe, describeDataToString } = await import('psql-describe');
    const output: string[] = [];
    async function query(sql: string) {
      const { columns, rows } = await connection.query(sql);
      return {
        fields: columns.map(({ name, typeOid }) => ({ name, dataTypeID: typeOid })),
        rows,
        rowCount: rows.length,
      };
    }
    await describe(command, this.target.database, query, (item) => output.push(describeDataToString(item))).promise;
    result.text = output.join('\n\n');
    result.tag = command.slice(0, 30);
  }

  private sinkFor(result: Result): Sink {
    return {
      columns: (columns) => (result.columns = columns),
      row: (body) => {
        const hasGap = result.rowCount++ > result.rows.length;
        // The first page of each result is always shown, unless the values are very large.
        const isFull = (this.held.rows >= ROWS_MAX && result.rows.length >= PAGE_ROWS) || this.held.bytes >= BYTES_MAX;
        if (hasGap || isFull) return;
        result.rows.push(decodeRow(body));
        this.held.rows++;
        this.held.bytes += body.length;
      },
      copyData: (text) => {
        const size = result.text?.length ?? 0;
        if (size < 1 << 20)
          result.text = (result.text ?? '') + text + (size + text.length >= 1 << 20 ? '(The rest is not shown.)' : '');
      },
    };
  }

  /** Fetches from the open cursor. With `divert`, the rows go there and not into the result. Returns success. */
  private async fetch(rowLimit: number, divert?: (body: Uint8Array) => void) {
    if (!this.cursor || this.state.get().phase !== 'idle') return false;
    const connection = this.connection!;
    const { result, timer } = this.cursor;
    clearTimeout(timer);
    this.publish({ phase: 'fetching' });
    let error: RunError | undefined;
    try {
      const sink: Sink = divert ? { row: (body) => (result.rowCount++, divert(body)) } : this.sinkFor(result);
      if ((await connection.fetch(rowLimit, sink)) === undefined) {
        this.keepCursor(result);
      } else {
        [this.cursor, result.cursor] = [undefined, 'finished'];
        await connection.finish();
      }
    } catch (failure) {
      this.cursor = undefined;
      error = { notice: noticeOf(failure) };
    }
    this.publish({ phase: 'idle', error });
    return error === undefined;
  }

  private keepCursor(result: Result) {
    result.cursor = 'open';
    this.cursor = {
      result,
      timer: window.setTimeout(() => this.closeCursor().then(() => this.publish()), CURSOR_IDLE_MS),
    };
  }

  private closeCursor() {
    if (this.cursor) {
      clearTimeout(this.cursor.timer);
      this.cursor = undefined;
      this.closingCursor = this.connection!.finish().catch((error) => this.addMessage(noticeOf(error)));
    }
    return this.closingCursor;
  }

  private addMessage(notice: Notice) {
    if (this.messages.push(notice) > MESSAGES_MAX) this.messages.shift();
  }

  /** Shows the current state. Components get copies, because the originals change while rows arrive. */
  private publish(changes: Partial<SessionState> = {}) {
    const results = this.results.map((result): Result => ({
      ...result,
      cursor: result.cursor === 'open' && result !== this.cursor?.result ? 'closed' : result.cursor,
    }));
    const transaction = this.connection && !this.connection.closeReason ? this.connection.status : 'idle';
    this.state.update({ results, messages: [...this.messages], transaction, ...changes });
  }
}
