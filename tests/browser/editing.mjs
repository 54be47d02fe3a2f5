// Tries to make the SQL editor and the table editor lose text, damage values, or write to the wrong place.
import assert from 'node:assert/strict';
import { Visitor, api, launch, psql, runSteps, signInLink, waitUntil } from './harness.mjs';

const created = await api('POST', 'projects', { project: { name: 'editing', branch: { database_name: 'app' } } });
const project = `projects/${created.project.id}`;
const uri = created.connection_uris[0].connection_uri;
const TABLE = `"a.b"."x""; DROP TABLE t; --"`;
await psql(
  uri,
  String.raw`CREATE SCHEMA "a.b";
  CREATE TABLE ${TABLE} ("ke'y" text, "select" bigint, b bytea, j json, a text[], n numeric, i int, t text,
    PRIMARY KEY ("ke'y", "select"));
  INSERT INTO ${TABLE} SELECT '\'' OR true --', 9007199254740992 + i, '\x00', '{"a":  1}', '{NULL}', 0.10, 7, 'old'
    FROM generate_series(0, 1) i;
  CREATE TABLE t (id int PRIMARY KEY, note text);
  INSERT INTO t VALUES (1, 'one'), (2, repeat('long ', 100) || E'\nend');
  CREATE TABLE no_key AS VALUES ('same'), ('same');
  CREATE TABLE calls (name text);
  CREATE FUNCTION record_call() RETURNS int LANGUAGE sql AS $$ INSERT INTO public.calls VALUES ('view') RETURNING 1 $$;
  CREATE VIEW writes AS SELECT record_call();
  CREATE FUNCTION col_description(oid, smallint) RETURNS text LANGUAGE sql AS $$ SELECT public.record_call()::text $$`,
);
const child = await api('POST', `${project}/branches`, {
  branch: { name: 'child' },
  endpoints: [{ type: 'read_write' }],
});
const childUri = child.connection_uris[0].connection_uri;

const browser = await launch();
const user = await Visitor.open(browser, await signInLink(), { timezoneId: 'Asia/Kolkata' });
const { page } = user;
await user.see('The projects of');

const openTable = (name) => user.open(`/${project}/tables?table=${encodeURIComponent(name)}`);
const cellAt = (row, column) => page.locator(`[row-index="${row}"] [col-id="${column}"]`);
const selectRow = (row) => page.locator(`[row-index="${row}"]`).getByRole('checkbox').check();
const commit = () => user.click('Review the SQL').then(() => user.submit('Run and commit'));
const chooseBranch = (name) => user.click(/^Branch: /).then(() => user.role('option', name).click());
const editorText = ({ role }) => role('textbox', 'SQL').innerText();

await runSteps(browser, {
  async 'hostile names and values of many types'() {
    await openTable(TABLE);
    const values = [String.raw`\x00ff27`, '{"big": 9007199254740993,  "q": "\'"}', String.raw`{"a\\b",NULL,""}`];
    values.push('12345678901234567890.000000000000000000010');
    for (const [index, text] of [...values, '', ''].entries()) await user.editCell(cellAt(1, index + 2), text);
    await commit();
    assert.deepEqual(
      (await psql(uri, `SELECT b, j, a, n, i IS NULL, t = '' FROM ${TABLE} ORDER BY "select"`)).split('\n'),
      [String.raw`\x00|{"a":  1}|{NULL}|0.10|f|f`, `${values.join('|')}|t|t`],
    );

    await selectRow(0);
    await user.click('Edit');
    await page.getByLabel('Kind of value for t').selectOption('NULL');
    await user.audit('the dialog of a row');
    await user.submit('Add to the changes');
    await commit();
    assert.equal(await psql(uri, `SELECT "select" FROM ${TABLE} WHERE t IS NULL`), '9007199254740992');

    // json cannot be sorted, and the error replaces the header that was clicked.
    await user.role('columnheader', /^j/).click();
    await user.see('ould not identify an ordering operator');
    await user.click('Remove the sorting');
    await user.click('Structure');
    await user.see('PRIMARY KEY ("ke\'y", "select")');
  },

  async 'a long value is edited as a whole'() {
    await openTable('public.t');
    await cellAt(1, 1).dblclick();
    assert.equal(await page.locator('.ag-large-text textarea').inputValue(), `${'long '.repeat(100)}\nend`);
    await page.keyboard.press('Escape');
  },

  async 'changes are saved together or not at all'() {
    await user.editCell(user.cell('one'), 'changed');
    await selectRow(1);
    await user.click('Delete 1 row');
    await user.see('2 unsaved changes');
    await psql(uri, 'UPDATE t SET id = 3 WHERE id = 1');
    await user.click('Review the SQL');
    await user.click('Run and commit');
    await user.see('Nothing was saved');
    assert.equal(await psql(uri, 'SELECT count(*) FROM t'), '2');
    await psql(uri, 'UPDATE t SET id = 1 WHERE id = 3');
    await user.click('Cancel');
    await user.click('Undo');
    await user.see('1 unsaved change');
  },

  async 'changes and dialogs belong to one branch'() {
    await chooseBranch('child');
    await user.editCell(user.cell('one'), 'in the child');
    await user.click('Review the SQL');
    await page.goBack();
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    await user.cell('changed').waitFor();
    await user.click('Discard');
    await user.see('1 unsaved change to t will be lost');
    await user.submit('Discard');
    await chooseBranch('child');
    await commit();
    assert.equal(await psql(uri, 'SELECT note FROM t WHERE id = 1'), 'one');
    assert.equal(await psql(childUri, 'SELECT note FROM t WHERE id = 1'), 'in the child');
  },

  async 'browsing writes nothing'() {
    await openTable('public.no_key');
    await user.see('the table has no primary key');
    await user.cell('same').dblclick();
    await user.role('dialog', 'column1').waitFor();
    await page.keyboard.press('Escape');
    await openTable('public.writes');
    await user.see('in a read-only transaction');
    assert.equal(await psql(uri, 'TABLE calls'), '');
  },

  async 'a tab keeps its transaction when the branch is switched'() {
    await user.goTo('SQL editor');
    await user.sql("BEGIN; UPDATE t SET note = 'uncommitted'");
    await user.see('A transaction is open');
    await user.see('UPDATE 2');
    await chooseBranch('child');
    await user.sql('SELECT note FROM t');
    await user.cell('in the child').waitFor();
    await user.click(/^Query 1/);
    await user.sql('SELECT note FROM t');
    await user.cell('uncommitted').waitFor();
    await user.click('Close Query 1');
    await user.see('its open transaction is rolled back');
    await user.click('Cancel');
  },

  async 'a statement does not run outside a lost transaction'() {
    await psql(
      uri,
      "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE state = 'idle in transaction' AND usename = user",
    );
    await user.see('The session ended');
    await user.sql('DELETE FROM t');
    await user.see('Nothing was run');
    assert.equal(await psql(uri, 'SELECT count(*) FROM t'), '2');
  },

  async 'CSV with formulas, and with more rows than are in memory'() {
    await user.sql("SELECT '=1+1' AS a, -1 AS b");
    await user.click('Export CSV');
    await user.audit('the dialog of an export');
    assert.equal(await user.download(() => user.submit('Export')), "a,b\n'=1+1,-1\n");
    await user.click('Export CSV');
    await page.getByLabel('Exact values').check();
    assert.equal(await user.download(() => user.submit('Export')), 'a,b\n=1+1,-1\n');

    await user.sql('SELECT generate_series(1, 2500)');
    const first = await user.download(() => user.click(/export CSV$/i));
    assert.equal(first.split('\n').length, 2502);
    assert.equal(await user.download(() => user.click('Run again and export CSV')), first);

    await user.sql("SELECT generate_series(1, 100001), (SELECT record_call()); SELECT 'end'");
    await user.cell('end').waitFor();
    await user.click('Result 1');
    await user.click('Run again and export CSV');
    await user.see('in a read-only transaction');
    assert.equal(await psql(uri, 'SELECT count(*) FROM calls'), '1');
  },

  async 'saved queries and history'() {
    await user.sql('SELECT 42, 43');
    await user.cell('42').waitFor();
    await user.cell('42').click();
    await page.keyboard.press('Tab');
    assert.equal(await page.locator(':focus').innerText(), 'Export CSV');
    await user.click('Save this query');
    await user.fill('Name', 'answer');
    await user.submit('Save');
    await user.click('Close answer');
    await user.click('Saved');
    await user.click(/^answer /);
    await waitUntil('the saved text', async () => (await editorText(user)) === 'SELECT 42, 43');
    await user.click('History');
    await user.click(/^DELETE FROM t/);
    await waitUntil('the text of the history', async () => (await editorText(user)) === 'DELETE FROM t');
    await user.click('Clear the history');
    await user.submit('Clear');
    await user.see('No history');
  },

  async 'a saved query that somebody else changes or deletes'() {
    const path = `${project}/saved_queries`;
    const stored = async () => (await api('GET', path)).saved_queries;
    const texts = async () => (await stored()).map(({ name, sql }) => `${name}: ${sql}`).sort();
    const [{ id }] = await stored();
    const edit = (version, sql) => api('PATCH', `${path}/${id}`, { saved_query: { version, sql } });
    const replace = user.role('checkbox', 'Replace this version with mine');
    await user.click('Saved');
    await edit(1, `SELECT 2 /*\u2060*/${' '.repeat(500)}; DROP TABLE t`);
    await page.locator('.library').getByText('answer').click();
    await user.see(/Last saved by .* 2 statements in 1 line/);
    await page.locator('.cm-specialChar').waitFor();
    assert.ok(await page.locator('.cm-scroller').evaluate((text) => text.scrollWidth <= text.clientWidth));
    await edit(2, 'SELECT theirs');
    await user.sql('SELECT mine', 'Save this query');
    await user.see('SELECT theirs');
    await replace.check();
    await edit(3, 'SELECT unseen');
    await user.click('Save');
    await user.see('SELECT unseen');
    assert.deepEqual([await texts(), await replace.isChecked()], [['answer: SELECT unseen'], false]);
    await replace.check();
    await user.submit('Save');
    await user.sql('SELECT other', 'Save this query');
    await user.role('checkbox', 'Save as a new query').check();
    await user.click('Save');
    await user.see('already has a saved query');
    await user.fill('Name', 'copy');
    await user.submit('Save');
    await user.click('Delete copy');
    await user.submit('Delete');
    await user.click('Save this query');
    await user.see('This query was deleted');
    await user.submit('Save');
    assert.deepEqual(await texts(), ['answer: SELECT mine', 'copy: SELECT other']);
  },

  async 'two windows do not lose each other’s text'() {
    const other = new Visitor(await page.context().newPage(), new URL(page.url()));
    await other.page.goto(page.url());
    await other.role('textbox', 'SQL').fill('-- shared');
    await waitUntil('the shared text', async () => (await editorText(user)) === '-- shared');
    await other.click('New tab');
    await other.role('textbox', 'SQL').fill('-- second window');
    const secondUrl = other.page.url();
    await user
      .role('button', `Close ${await other.page.locator('.editor-tab[data-current] .truncate').first().innerText()}`)
      .waitFor();
    await other.page.close();
    await user.role('textbox', 'SQL').fill('-- first window');
    const firstUrl = page.url();
    for (const [url, text] of [
      [secondUrl, '-- second window'],
      [firstUrl, '-- first window'],
    ]) {
      await page.goto(url);
      assert.equal(await editorText(user), text);
    }
  },

  async 'a moment in the time zone of the browser'() {
    const local = "to_char(clock_timestamp() AT TIME ZONE 'Asia/Kolkata', 'YYYY-MM-DD HH24:MI:SS.MS')";
    const moment = await psql(uri, `SELECT t FROM (SELECT pg_sleep(0.01), ${local} AS t, pg_sleep(0.01)) s`);
    await psql(uri, 'DELETE FROM t');
    await chooseBranch('main');
    await user.click('Point in time: Now');
    await user.fill('Time or LSN', moment);
    await user.submit('Use this moment');
    await user.sql('SELECT note FROM t; SELECT count(*) + 70 FROM calls, t; DELETE FROM t');
    await user.see('in a read-only transaction');
    await user.cell('72').waitFor();
  },
});
