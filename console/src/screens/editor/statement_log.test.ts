import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Commit, TransactionLog, offerOf, withCommit } from './statement_log';

/** Each statement's tag is its first word. The last one leaves the session idle. */
function committed(...statements: string[]) {
  const log = new TransactionLog();
  return statements
    .flatMap((sql, index) =>
      log.add({
        sql,
        tag: sql.split(' ')[0]!,
        hasWritten: sql.includes('f()'),
        status: index === statements.length - 1 ? 'idle' : 'open',
      }),
    )
    .map(({ sql }) => sql)
    .join(', ');
}

test('only the writes that commit are logged', () => {
  assert.equal(committed('UPDATE a'), 'UPDATE a');
  assert.equal(committed('BEGIN', 'SET TRANSACTION x', 'SELECT 1', 'SELECT f()', 'SHOW x', 'COMMIT'), 'SELECT f()');
  assert.equal(
    committed('BEGIN', 'UPDATE a', 'ROLLBACK AND CHAIN', 'UPDATE b', 'COMMIT AND CHAIN', 'UPDATE c', 'ROLLBACK'),
    'UPDATE b',
  );
  const nested = ['BEGIN', 'UPDATE a', 'SAVEPOINT S', 'UPDATE b', 'SAVEPOINT s', 'UPDATE c'];
  assert.equal(committed(...nested, 'ROLLBACK TO "s"', 'COMMIT'), 'UPDATE a, UPDATE b');
  assert.equal(
    committed(...nested, 'RELEASE s', 'ROLLBACK TO SAVEPOINT s', 'UPDATE d', 'COMMIT'),
    'UPDATE a, UPDATE d',
  );
});

test('the offer has what was not merged, and says if a statement is missing', () => {
  let commits: Commit[] = [];
  for (const [lsn, sql, effect, database = 'app'] of [
    ['0/1', 'SET x', 'setting'],
    ['0/9', 'ALTER a', 'schema'],
    ['0/A0', "CREATE ROLE r PASSWORD 'secret'", 'schema'],
    ['1/0', 'UPDATE b', 'rows'],
    ['1/1', 'ALTER c', 'schema', 'other'],
  ] as const)
    commits = withCommit(commits, { database, lsn, statements: [{ sql, effect }] });
  assert.doesNotMatch(JSON.stringify(commits), /secret/);
  assert.deepEqual(offerOf(commits, 'app', []), {
    sql: 'SET x;\nALTER a;\nUPDATE b;',
    changesSchema: true,
    isIncomplete: true,
  });
  assert.deepEqual(offerOf(commits, 'app', ['0/5', '1/0']), {
    sql: 'SET x;\nUPDATE b;',
    changesSchema: false,
    isIncomplete: false,
  });
  assert.equal(offerOf(commits, 'app', ['1/1']).sql, '');
  commits = withCommit(commits, {
    database: 'app',
    lsn: '2/0',
    statements: [{ sql: 'x'.repeat(1e6), effect: 'rows' }],
  });
  assert.deepEqual(offerOf(commits, 'app', ['1/1']), { sql: '', changesSchema: false, isIncomplete: true });
});
