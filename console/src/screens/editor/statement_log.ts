// Remembers the statements that a trial has committed, so that they can be offered as a migration. Does no I/O.

import type { TransactionStatus } from '../../postgres/connection';

export interface LoggedStatement {
  sql: string;
  /** A "setting" changes only the session, but the statements after it may depend on that. */
  effect: 'schema' | 'rows' | 'setting';
}

/** One transaction. It has no `statements` if they could not be stored. */
export interface Commit {
  database: string;
  /** The end of the WAL just before the commit. A merge that took a later state of the branch has included it. */
  lsn: string;
  statements?: LoggedStatement[];
}

/** What is known about a statement that has succeeded. */
export interface Outcome {
  sql: string;
  /** Its command tag. */
  tag: string;
  /** This matters only for a tag that matches QUERY_TAG. */
  hasWritten: boolean;
  /** The session's status after the statement. */
  status: TransactionStatus;
}

/** The tags of statements that usually only read, but can also write. */
export const QUERY_TAG = /^(SELECT|EXPLAIN|COPY|FETCH)/;
const IGNORED_TAG =
  /^(BEGIN|START|COMMIT|ROLLBACK|SAVEPOINT|RELEASE|SHOW|LOCK|DECLARE|MOVE|CLOSE|DISCARD|(UN)?LISTEN|NOTIFY|VACUUM|ANALYZE|CHECKPOINT|(CREATE|DROP) DATABASE|ALTER SYSTEM|$)/;
const CHARACTERS_MAX = 200_000;

/** Whether the SQL may have a password, and must therefore not be stored in the browser. */
export const hasPassword = (sql: string) => /\bpassword\s+(E?'|U&'|\$\w*\$)|\bconnection\s+E?'/i.test(sql);

/** An UPDATE counts even if it has found no row, because it may find rows on the target. */
function effectOf({ sql, tag, hasWritten }: Outcome): LoggedStatement['effect'] | undefined {
  if (IGNORED_TAG.test(tag) || (QUERY_TAG.test(tag) && !hasWritten)) return undefined;
  if (/^set\s+(transaction|session\s+characteristics)\b/i.test(sql)) return undefined;
  if (/^(SET|RESET|PREPARE|DEALLOCATE)/.test(tag)) return 'setting';
  const isDefinition =
    /^(create(?!\s+temp)|alter|drop|comment|grant|revoke|import|security)\b/i.test(sql) ||
    (tag === 'DO' && /\b(create|alter|drop)\s/i.test(sql));
  return isDefinition ? 'schema' : 'rows';
}

/** Follows one transaction of a session. */
export class TransactionLog {
  private statements: LoggedStatement[] = [];
  private savepoints: { name: string; length: number }[] = [];

  /** Returns the statements that this one has committed. */
  add(outcome: Outcome): LoggedStatement[] {
    const { sql, tag, status } = outcome;
    const effect = effectOf(outcome);
    if (effect) this.statements.push({ sql, effect });

    const word = /("(?:[^"]|"")+"|[^\s"]+)$/.exec(/^(SAVEPOINT|RELEASE|ROLLBACK)$/.test(tag) ? sql : '')?.[0] ?? '';
    const name = word.startsWith('"') ? word.slice(1, -1) : word.toLowerCase();
    const index = this.savepoints.findLastIndex((savepoint) => savepoint.name === name);
    if (tag === 'SAVEPOINT') {
      this.savepoints.push({ name, length: this.statements.length });
    } else if (tag === 'RELEASE') {
      this.savepoints.splice(index);
    } else if (tag === 'ROLLBACK' && index >= 0 && /\bto\b/i.test(sql)) {
      this.statements.splice(this.savepoints[index]!.length);
      this.savepoints.splice(index + 1);
    } else if (tag === 'ROLLBACK' || tag === 'COMMIT' || status === 'idle') {
      // The COMMIT of a failed transaction has the tag ROLLBACK.
      const committed = tag === 'ROLLBACK' || tag === 'PREPARE TRANSACTION' ? [] : this.statements;
      [this.statements, this.savepoints] = [[], []];
      return committed;
    }
    return [];
  }
}

/** Appends a commit. It loses its statements if one has a password, or if the list would become too long. */
export function withCommit(commits: Commit[], commit: Commit): Commit[] {
  const isStorable =
    !commit.statements?.some(({ sql }) => hasPassword(sql)) &&
    JSON.stringify([commits, commit]).length <= CHARACTERS_MAX;
  if (isStorable) return [...commits, commit];
  const others = commits.filter(({ database, statements }) => statements || database !== commit.database);
  return [...others, { ...commit, statements: undefined }];
}

const lsnValue = (lsn: string) => lsn.split('/').reduce((value, half) => (value << 32n) + BigInt(`0x${half}`), 0n);

/** Returns the migration for the commits in `database` that no merge has taken. `mergedLsns` are the merged states. */
export function offerOf(commits: Commit[], database: string, mergedLsns: string[]) {
  const own = commits.filter((commit) => commit.database === database);
  const isNew = ({ lsn }: Commit) => mergedLsns.every((merged) => lsnValue(lsn) >= lsnValue(merged));
  const statements = own.flatMap(
    (commit) => commit.statements?.filter(({ effect }) => isNew(commit) || effect === 'setting') ?? [],
  );
  statements.splice(statements.findLastIndex(({ effect }) => effect !== 'setting') + 1);
  return {
    sql: statements.map(({ sql }) => `${sql};`).join('\n'),
    changesSchema: statements.some(({ effect }) => effect === 'schema'),
    isIncomplete: own.some((commit) => isNew(commit) && !commit.statements),
  };
}
