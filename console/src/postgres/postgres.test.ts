import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CsvFile, csvLine, escapeFormulas } from './csv';
import { MessageReader, decodeColumns, decodeNotice, decodeRow, frontend } from './protocol';
import { quoteName, quoteValue } from './quote';
import { errorRange, splitStatements, statementAt } from './statements';

const bytes = (text: string) => new Uint8Array(Buffer.from(text, 'latin1'));
const split = (script: string) => splitStatements(script).map((statement) => statement.text);

test('frontend messages have the documented layout', () => {
  assert.deepEqual(frontend.startup({ user: 'a' }), bytes('\0\0\0\x10\0\x03\0\0user\0a\0\0'));
  assert.deepEqual(frontend.execute('p', 1000), bytes('E\0\0\0\x0ap\0\0\0\x03\xe8'));
  assert.deepEqual(frontend.cancel(bytes('12345678')), bytes('\0\0\0\x10\x04\xd2\x16\x2e12345678'));
  assert.throws(() => frontend.parse('DELETE FROM t\0 WHERE false'));
});

test('messages are the same for every chunk size', () => {
  const stream = bytes('1\0\0\0\x04D\0\0\0\x14\0\x03\0\0\0\x02\xc3\xa9\xff\xff\xff\xff\0\0\0\0Z\0\0\0\x05I');
  for (let size = 1; size <= stream.length; size++) {
    const reader = new MessageReader();
    const messages = [];
    for (let at = 0; at < stream.length; at += size) messages.push(...reader.push(stream.subarray(at, at + size)));
    assert.deepEqual(
      messages.map((message) => message.type),
      ['1', 'D', 'Z'],
    );
    assert.deepEqual(decodeRow(messages[1]!.body), ['é', null, '']);
  }
  assert.throws(() => new MessageReader().push(bytes('D\0\0\0\x03')));
});

test('row descriptions and errors are decoded', () => {
  assert.deepEqual(decodeColumns(bytes('\0\x01id\0\0\0\0\0\0\0\0\0\0\x17\0\x04\xff\xff\xff\xff\0\0')), [
    { name: 'id', typeOid: 23 },
  ]);
  const notice = decodeNotice(bytes('SFEHLER\0VERROR\0C42601\0Moops\0P7\0\0'));
  assert.deepEqual([notice.severity, notice.code, notice.message, notice.position], ['ERROR', '42601', 'oops', 7]);
});

test('semicolons in quotes, comments and bodies do not end a statement', () => {
  for (const statement of [
    `SELECT ';', 'it''s;', ";""", E'\\';', '\\'`,
    'SELECT 1 /* ; /* ; */ ; */ -- ;\n + a$b$, $1',
    'DO $x$ BEGIN PERFORM $$;$$; END $x$',
    'CREATE RULE r AS ON INSERT TO t DO (SELECT 1; SELECT 2)',
    'CREATE OR REPLACE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT CASE WHEN true THEN 1 END; SELECT 2; END',
    'BEGIN',
  ]) {
    assert.deepEqual(split(`-- first\n${statement};;\nSELECT 2 -- last`), [statement, 'SELECT 2']);
  }
});

test('an unterminated quote extends to the end, so nothing inside it runs', () => {
  for (const quote of ["'", '"', '$$', "E'"]) assert.equal(split(`SELECT ${quote}; DROP TABLE t;`).length, 1);
  assert.deepEqual(split('/* ; DROP TABLE t;'), []);
});

test('a backslash command ends with its line', () => {
  assert.deepEqual(split('\\d t;\nSELECT 1; \\dt+'), ['\\d t', 'SELECT 1', '\\dt+']);
});

test('errors and the cursor are located in the script', () => {
  const script = "SELECT 1;\nSELECT '🎈', nope FROM t;";
  const statements = splitStatements(script);
  const { from, to } = errorRange(statements[1]!, 13);
  assert.equal(script.slice(from, to), 'nope');
  assert.equal(statementAt(statements, 9), statements[0]);
  assert.equal(statementAt(statements, 10), statements[1]);
});

test('CSV keeps NULL and the empty string apart', () => {
  assert.equal(csvLine([null, '', 'a', 'a,"b"\n']), ',"",a,"a,""b""\n"\n');
});

test('formulas are escaped for spreadsheets, but numbers are not', () => {
  for (const text of ['=1+1', '+A1', '-2+3', '@SUM(1)', '\t =1']) assert.equal(escapeFormulas(text)[0], "'");
  assert.equal(escapeFormulas('a;=1'), "a;'=1");
  for (const text of ['-1', '-1.5e-07', 'a=b', 'a@b', '2026-11-22']) assert.equal(escapeFormulas(text), text);
});

test('both CSV files have all rows', async () => {
  const file = new CsvFile();
  for (let row = 0; row < 25_000; row++) file.add([row === 12_000 ? '=1' : 'a', null]);
  const [exact, escaped] = await Promise.all(
    (['exact', 'escaped'] as const).map((kind) => new Blob(file.parts(kind)).text()),
  );
  assert.equal(file.rowsWithFormulas, 1);
  assert.equal(exact, `${'a,\n'.repeat(12_000)}=1,\n${'a,\n'.repeat(12_999)}`);
  assert.equal(escaped, exact.replace('=', "'="));
});

test('names and values are quoted where necessary', () => {
  assert.deepEqual(['a_1', 'order', 'A', 'a"b'].map(quoteName), ['a_1', '"order"', '"A"', '"a""b"']);
  assert.deepEqual([null, "'", "\\'"].map(quoteValue), ['NULL', "''''", "E'\\\\'''"]);
});
