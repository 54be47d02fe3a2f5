// Uses the screens for diffs, reviews, undo, masking, webhooks and restricted keys, with HTML in names and values.
//
//   node changes.mjs [PATTERN OF STEPS]
import assert from 'node:assert/strict';
import http from 'node:http';
import { Visitor, api, launch, psql, run, runSteps, signInLink, waitUntil } from './harness.mjs';

const HOSTILE = '<img src=x onerror=alert(1)>';
const TABLE = `"${HOSTILE}"`;

const browser = await launch();
const admin = await Visitor.open(browser, await signInLink());
const { page } = admin;
await admin.see('The projects of');

const select = (label, option) => page.getByLabel(label, { exact: true }).selectOption({ label: option });
const section = (name, visitor = admin) =>
  visitor.role('navigation', 'Sections').getByRole('button', { name }).first().click();
// The margins keep the moment apart from the commits around it, although the console rounds it to milliseconds.
const now = (uri) => psql(uri, 'SELECT t FROM (SELECT pg_sleep(0.01), clock_timestamp() AS t, pg_sleep(0.01)) s');
const rowsOf = (uri) => psql(uri, `TABLE ${TABLE} ORDER BY id`);

/** Each step has a project of its own, so that it can run alone. */
async function createProject() {
  const created = await api('POST', 'projects', { project: { name: HOSTILE, branch: { database_name: 'app' } } });
  const path = `projects/${created.project.id}`;
  const uri = created.connection_uris[0].connection_uri;
  // "constructor" is also a property of every JavaScript object.
  await psql(
    uri,
    `CREATE TABLE ${TABLE} (id int PRIMARY KEY, "${HOSTILE}" text, constructor text);
     INSERT INTO ${TABLE} VALUES (1, 'one', NULL), (2, 'two', ''), (3, 'three', 'secret')`,
  );
  const branches = async () => (await api('GET', `${path}/branches`)).branches;
  async function uriOf(name) {
    const { id } = (await branches()).find((branch) => branch.name === name);
    return (await api('GET', `${path}/connection_uri?branch_id=${id}&role_name=app_owner&database_name=app`)).uri;
  }
  async function createBranch(name) {
    const { branch } = await api('POST', `${path}/branches`, { branch: { name }, endpoints: [{ type: 'read_write' }] });
    return { id: branch.id, uri: await uriOf(name) };
  }
  return { ...created, path, uri, branches, uriOf, createBranch };
}

async function invite(project, role) {
  const { invitations } = await api('POST', `organizations/${project.org_id}/invitations`, {
    invitations: [{ email: `${role}@example.com`, role }],
  });
  const visitor = await Visitor.open(browser, invitations[0].link, { colorScheme: 'dark' });
  await visitor.fill('Your name', HOSTILE);
  await visitor.fill('Choose a password', 'a long password');
  await visitor.click('Accept the invitation');
  await visitor.see('The projects of');
  return visitor;
}

const steps = {
  async 'a diff of a branch, and its SQL'() {
    const { path, uri, createBranch } = await createProject();
    const branch = await createBranch(HOSTILE);
    await psql(
      branch.uri,
      `UPDATE ${TABLE} SET "${HOSTILE}" = '${HOSTILE}' WHERE id = 1;
       UPDATE ${TABLE} SET constructor = repeat('${HOSTILE}', 9) || 'the end' WHERE id = 2;
       CREATE TABLE many (n int PRIMARY KEY);
       INSERT INTO many SELECT generate_series(1, 130);
       CREATE VIEW v AS SELECT '${HOSTILE}' AS text;
       CREATE UNLOGGED TABLE cache (n int)`,
    );
    await admin.open(`/${path}/diff?branch=${branch.id}`);
    await admin.click('Compare');
    await admin.see(/130 rows added, 2 rows changed, \d+ schema changes\. \d+ objects? not compared/);
    await page.locator('ins', { hasText: `'${HOSTILE}'` }).waitFor();
    await admin.audit('the schema changes');

    await section(HOSTILE);
    await admin.role('cell', `one → ${HOSTILE}`).waitFor();
    await admin.audit('the changed rows');
    await page.getByTitle('Show the whole value').click();
    await admin.see(/the end$/);
    await admin.click('Close');

    await section('many');
    const added = page.locator('tr[data-change=added]');
    await waitUntil('the first page', async () => (await added.count()) === 100);
    await admin.click('Next page');
    await page.reload();
    await waitUntil('the second page', async () => (await added.count()) === 30);
    assert.ok(await admin.role('button', 'Next page').isDisabled());
    await section('Not compared');
    await admin.role('cell', 'public.cache').waitFor();

    await psql(uri, await admin.download(() => admin.click('Download SQL')));
    assert.equal(await rowsOf(uri), await rowsOf(branch.uri));
    assert.equal(await psql(uri, 'SELECT count(*) FROM many'), '130');

    await admin.click(/^From: /);
    await admin.role('option', 'main').click();
    await admin.click('Compare');
    await admin.see('The two states are equal');
  },

  async 'a restore first shows what it would discard'() {
    const { path, uri, endpoints } = await createProject();
    const [before, rows] = [await now(uri), await rowsOf(uri)];
    await psql(uri, `DELETE FROM ${TABLE} WHERE id > 1`);
    const endpoint = `${path}/endpoints/${endpoints[0].id}`;
    await api('POST', `${endpoint}/suspend`);

    await admin.open(`/${path}/branches`);
    await admin.fill('Time of the moment', before);
    await admin.click('Diff to now');
    await admin.see('2 rows removed.');
    await admin.goTo('Merge requests');
    await admin.see('No open merge requests');
    await admin.goTo('Branches');
    await admin.fill('Time of the moment', before);
    await admin.click('Restore to here');
    await page.getByRole('dialog').getByRole('cell', { name: 'three' }).waitFor();
    await admin.audit('the restore dialog');
    assert.equal((await api('GET', endpoint)).endpoint.current_state, 'idle');
    await admin.submit('Restore the branch');
    assert.equal(await rowsOf(uri), rows);
  },

  async 'a reset shows what it would discard, and a trial can be discarded'() {
    const { path, uri, branches, uriOf } = await createProject();
    await admin.open(`/${path}/sql`);
    await admin.sql(`DELETE FROM ${TABLE} WHERE id = 2`, 'Try on a branch');
    await admin.see('1 row removed.');
    await admin.sql(`DELETE FROM ${TABLE} WHERE id = 3`);
    await admin.see('2 rows removed.');
    const { name, expires_at } = (await branches()).find((branch) => !branch.default);
    assert.ok(expires_at);
    assert.equal(await rowsOf(await uriOf(name)), '1|one|');

    await admin.goTo('Branches');
    await admin.click(/^More actions/);
    await admin.click('Reset from the parent');
    await page.getByRole('dialog').getByText('2 rows removed.').waitFor();
    await admin.click('Cancel');

    await admin.goTo('SQL editor');
    await admin.click('Discard');
    await admin.submit('Discard the branch');
    await admin.role('button', 'Branch: main').waitFor();
    assert.equal((await branches()).length, 1);
    assert.equal(await psql(uri, `SELECT count(*) FROM ${TABLE}`), '3');
  },

  async 'the history of a row, and undo'() {
    const { path, uri } = await createProject();
    const [before, rows] = [await now(uri), await rowsOf(uri)];
    const xid = await psql(
      uri,
      `UPDATE ${TABLE} SET "${HOSTILE}" = '${HOSTILE}' WHERE id = 1 RETURNING pg_current_xact_id()`,
    );
    await psql(uri, `UPDATE ${TABLE} SET constructor = 'later' WHERE id = 1`);
    await admin.open(`/${path}/tables`);
    await page.locator('[row-index="0"]').getByRole('checkbox').check();
    await admin.click('Row history');
    await admin.see('There are no older versions');
    assert.deepEqual(await page.locator('td.cell-changed').allInnerTexts(), ['NULL → later', `one → ${HOSTILE}`]);
    await admin.audit('the history of a row');

    async function apply() {
      await admin.requestIs('Ready');
      await admin.click('Apply');
      await admin.submit('Apply now');
      await admin.requestIs('Merged');
    }
    await admin.click(`Undo transaction ${xid}`);
    await apply();
    assert.equal(await psql(uri, `SELECT * FROM ${TABLE} WHERE id = 1`), '1|one|later');

    await psql(uri, `DELETE FROM ${TABLE} WHERE id = 2; CREATE TABLE other AS SELECT 7 AS n`);
    await admin.open(`/${path}/tables?view=history`);
    await admin.click('Restore the table');
    await admin.fill('Time or LSN', before);
    await admin.submit('Review the changes');
    await apply();
    assert.equal(await rowsOf(uri), rows);
    assert.equal(await psql(uri, 'TABLE other'), '7');
  },

  async 'a member asks for a merge into a protected branch'() {
    const { project, branch: main, path, uri, createBranch } = await createProject();
    const branch = await createBranch(HOSTILE);
    await api('PATCH', `${path}/branches/${main.id}`, { branch: { protected: true } });
    await psql(uri, `UPDATE ${TABLE} SET "${HOSTILE}" = 'main', constructor = CASE id WHEN 3 THEN 'same' END`);
    await psql(
      branch.uri,
      `UPDATE ${TABLE} SET "${HOSTILE}" = '${HOSTILE}' WHERE id < 3;
       UPDATE ${TABLE} SET constructor = 'same' WHERE id = 3;
       ALTER TABLE ${TABLE} ADD COLUMN note text`,
    );

    await api('PUT', `${path}/merge_rules`, { merge_rules: [{ table: '*', column: 'constructor', rule: 'once' }] });

    const member = await invite(project, 'member');
    await member.open(`/${path}/merge-requests?branch=${branch.id}`);
    await member.click('New merge request');
    await member.fill('Title', HOSTILE);
    await member.fill('Description', HOSTILE);
    await member.audit('a new merge request');
    await member.submit('Create the request');
    await member.requestIs('Conflicts');
    const choice = (id, name) => member.role('group', new RegExp(`id = ${id}$`)).getByRole('radio', { name });
    await choice(1, 'Keep main').check();
    await choice(2, `Take ${HOSTILE}`).check();
    await member.audit('conflicts');
    await member.click('Save and rehearse');
    await member.requestIs('Ready');
    await section('Auto-resolved', member);
    await member.see('A rule decided constructor, which is same in main');

    await section('Scripts', member);
    await member.role('group', 'Before the rows are merged').getByText('ADD COLUMN').waitFor();
    await member.audit('the scripts');
    await member.role('radio', 'Run a migration').check();
    const migration = await member.role('textbox', 'Migration').inputValue();
    assert.match(migration, /ADD COLUMN/);
    await member.role('checkbox', /^Also merge the other rows/).check();
    const saveScript = (sql) =>
      member.fill('Migration', `${migration}\n${sql}`).then(() => member.click('Save and rehearse'));
    await member.audit('a migration');
    await saveScript(`SELECT '${HOSTILE}'::int`);
    await member.requestIs('Blocked');
    await section('Summary', member);
    await member.see(/invalid input syntax/);
    await member.audit('a failed script');

    await section('Scripts', member);
    await saveScript('SELECT pg_sleep(600)');
    await member.requestIs('Rehearsing');
    await member.audit('the progress');
    await member.click('Stop');
    await member.requestIs('Failed');
    await member.role('radio', 'Merge the schema and the rows').check();
    await member.click('Save and rehearse');
    await member.submit('Remove and rehearse');
    await member.see('An admin must approve');
    assert.ok(await member.role('button', 'Merge').isDisabled());
    assert.equal(await member.role('button', 'Approve').count(), 0);

    await admin.open(`/${path}/merge-requests`);
    await admin.see('Needs approval');
    await admin.audit('the merge requests');
    await admin.click(HOSTILE);
    await admin.click('Approve');
    await admin.submit('Approve');
    await admin.see('Approved by');

    // A newer state of the source needs a new approval.
    await psql(branch.uri, `INSERT INTO ${TABLE} VALUES (4, 'four', NULL, 'new')`);
    await admin.click('Update');
    await admin.see('An admin must approve');
    await admin.click('Approve');
    await admin.submit('Approve');
    await admin.see('Approved by');
    await member.page.reload();
    await member.click('Merge');
    await member.audit('the confirmation');
    await member.submit('Merge now');
    await member.requestIs('Merged');
    assert.equal(await rowsOf(uri), `1|main||\n2|${HOSTILE}||\n3|main|same|\n4|four||new`);

    await member.click('Undo this merge');
    await member.role('heading', 'Undo a merge into main').waitFor();
    await member.click('Close the request');
    await member.submit('Close the request');
    await member.requestIs('Closed');
    const review = new URL(member.page.url());
    await member.page.close();

    const viewer = await invite(project, 'viewer');
    for (const [title, url] of [
      ['Merge request', review.pathname + review.search],
      ['Diff', `/${path}/diff`],
      ['Masking', `/${path}/masking`],
    ]) {
      await viewer.open(url);
      await viewer.role('heading', title).waitFor({ state: 'attached' });
      await viewer.see('Viewers cannot read or change data');
    }
    await viewer.goTo('Merge requests');
    await viewer.see('No open merge requests');
    await viewer.page.close();
  },

  async 'a rule decides an equal change, and a risk is accepted'() {
    const { path, uri, createBranch } = await createProject();
    await psql(uri, 'CREATE TABLE stock (id int PRIMARY KEY, amount int); INSERT INTO stock VALUES (1, 10)');
    const branch = await createBranch('work');
    for (const each of [uri, branch.uri]) await psql(each, 'UPDATE stock SET amount = amount - 1');
    await admin.open(`/${path}/merge-requests?branch=${branch.id}`);
    await admin.click('New merge request');
    await admin.submit('Create the request');
    await admin.see('An equal value can be');
    await admin.click('Decide by a rule');
    await select('Rule', 'Add both differences');
    await admin.audit('the merge rules');
    await admin.submit('Save the rules');
    assert.deepEqual((await api('GET', `${path}/merge_rules`)).merge_rules, [
      { table: 'public.stock', column: 'amount', rule: 'sum' },
    ]);

    await psql(branch.uri, `ALTER TABLE ${TABLE} ADD twice int; UPDATE ${TABLE} SET twice = 2 * id`);
    await psql(uri, `INSERT INTO ${TABLE} VALUES (4)`);
    await admin.click('Update');
    await admin.click('Accept the risk');
    await admin.audit('a risk');
    await admin.submit('Accept and rehearse');
    await admin.requestIs('Ready');
    await admin.click('Merge');
    await page.getByRole('dialog').getByText('Accepted risks').waitFor();
    await admin.audit('a confirmation with a risk');
    await admin.submit('Merge now');
    await admin.requestIs('Merged');
    assert.equal(await psql(uri, `SELECT (SELECT amount FROM stock), count(*), count(twice) FROM ${TABLE}`), '8|4|3');

    await admin.goTo('Merge requests');
    await admin.click('Merge rules');
    await admin.click('Remove the rule');
    await admin.submit('Save the rules');
    assert.deepEqual((await api('GET', `${path}/merge_rules`)).merge_rules, []);
  },

  async 'reserved ids, and one choice for all conflicts'() {
    const { path, uri, uriOf } = await createProject();
    await psql(uri, 'CREATE TABLE note (id serial PRIMARY KEY)');
    await admin.open(`/${path}/branches`);
    await admin.click('New branch');
    await admin.fill('Name', 'work');
    await page.getByLabel('Reserve ids for a later merge').check();
    await admin.submit('Create the branch');
    const work = await uriOf('work');
    await psql(work, `INSERT INTO note DEFAULT VALUES; DELETE FROM ${TABLE} WHERE id = 1`);
    await psql(work, `UPDATE ${TABLE} SET constructor = 'work'`);
    await psql(uri, `INSERT INTO note DEFAULT VALUES; UPDATE ${TABLE} SET constructor = 'main'`);

    await admin.click('Show its changes');
    await admin.click('New merge request');
    await admin.submit('Create the request');
    await admin.see('One side deleted this row');
    await admin.audit('a deleted row');
    await admin.click('Resolve all');
    await admin.click('Take work');
    await admin.submit('Resolve and rehearse');
    await admin.requestIs('Ready');
    await admin.click('Merge');
    await admin.submit('Merge now');
    await admin.requestIs('Merged');
    assert.equal(await rowsOf(uri), await rowsOf(work));
    assert.equal(await psql(uri, 'SELECT count(*) FROM note'), '2');
  },

  async 'masking rules and copies'() {
    const { path, uriOf } = await createProject();
    async function copy(name, contents) {
      await admin.click('New anonymized branch');
      await admin.fill('Name', name);
      await select('Contents', contents);
      await admin.audit('a new copy');
      await admin.submit('Create the branch');
    }
    const finished = (name) => admin.role('row', new RegExp(`^${name} .*Finished`)).waitFor();
    await admin.open(`/${path}/masking`);
    await admin.see('3 columns have no rule');
    await copy('early', 'Anonymized data');
    await admin.see(/no masking rule/);

    await admin.click('Rules');
    await select(`Rule for ${HOSTILE}`, 'A constant');
    await admin.fill(`Constant for ${HOSTILE}`, HOSTILE);
    await select('Rule for constructor', 'NULL');
    await admin.click('Keep the remaining columns');
    await admin.audit('the masking rules');
    await admin.click('Save the rules');
    await admin.see('Saved the rules');
    await copy('masked', 'Anonymized data');
    await finished('masked');
    assert.equal(await rowsOf(await uriOf('masked')), [1, 2, 3].map((id) => `${id}|${HOSTILE}|`).join('\n'));
    await admin.audit('the copies');
    await admin.click('Report');
    await admin.see('constructor: null');
    await admin.audit('the report');
    await admin.click('Close');

    await copy('bare', 'Schema only');
    await finished('bare');
    assert.equal(await rowsOf(await uriOf('bare')), '');

    await admin.click('Rules');
    await select('Rule of the whole table', 'Copy no rows');
    await select('Rule for constructor', 'Hash as a name');
    await admin.fill('Join group of constructor', 'names');
    await select('Rule for constructor', 'Hash as a UUID');
    await admin.audit('the rule of a table');
    await admin.click('Save the rules');
    await admin.role('button', 'Discard').waitFor({ state: 'detached' });
    const { id } = (await api('GET', `${path}/branches`)).branches.find((branch) => branch.default);
    const { masking_rules } = await api('GET', `${path}/branches/${id}/masking_rules`);
    assert.deepEqual(
      masking_rules.slice(-2).map((rule) => [rule.column_name, rule.kind, rule.join_group]),
      [
        ['*', 'empty', undefined],
        ['constructor', 'uuid', 'names'],
      ],
    );
  },

  async 'a copy stays in its project although the list of projects is stale'() {
    const [other, own] = [await createProject(), await createProject()];
    const isList = (url) => url.pathname.endsWith('/v2/projects');
    await page.route(isList, (route) => route.fulfill({ json: { projects: [other.project] } }));
    await page.goto(`${admin.origin}/${own.path}/masking`);
    await admin.click('New anonymized branch');
    assert.equal(await page.getByLabel('Create it in the project').inputValue(), own.project.id);
    await page.unroute(isList);
    await page.reload();
  },

  async 'a webhook'() {
    const { path } = await createProject();
    await run('helium', 'config', 'set', 'webhook-networks', '127.0.0.1');
    const signatures = [];
    const receiver = http.createServer((request, response) => {
      signatures.push(request.headers['webhook-signature']);
      response.end();
    });
    await new Promise((resolve) => receiver.listen(0, '127.0.0.1', resolve).unref());
    const stored = async () => (await api('GET', `${path}/webhooks`)).webhooks;

    await admin.open(`/${path}/webhooks`);
    await admin.click('New webhook');
    await admin.fill('URL', `http://127.0.0.1:${receiver.address().port}/events`);
    await admin.fill('Description', HOSTILE);
    await page.getByLabel('branch.created').check();
    await admin.audit('a new webhook');
    await admin.submit('Create the webhook');
    await admin.see(/^whsec_/);
    await admin.click('Close');
    assert.deepEqual((await stored())[0].events, ['branch.created']);

    await admin.click('Send a test event');
    await admin.see('Delivered');
    assert.match(signatures[0], /^v1,/);
    await api('POST', `${path}/branches`, { branch: { name: HOSTILE } });
    await admin
      .role('row', /^branch\.created Delivered/)
      .getByRole('button')
      .click();
    await page.getByRole('dialog').getByText(HOSTILE).waitFor();
    await admin.click('Close');
    await admin.audit('the webhooks');

    const choose = (item) => admin.click(/^Actions for/).then(() => admin.role('menuitem', item).click());
    await choose('Edit');
    await page.getByLabel('Enabled').uncheck();
    await admin.submit('Save');
    assert.equal((await stored())[0].enabled, false);
    await choose('Delete');
    await admin.submit('Delete the webhook');
    assert.deepEqual(await stored(), []);
    receiver.closeAllConnections();
  },

  async 'a restricted key'() {
    const { path, branch } = await createProject();
    await admin.open(`/${path}/agents`);
    await admin.click('New restricted key');
    await admin.fill('Name', HOSTILE);
    await admin.submit('Create the key');
    const config = await page.getByRole('dialog').locator('pre').last().innerText();
    await admin.audit('a new key');
    await admin.click('Close');
    await admin.audit('the coding agents');

    const { url, headers } = JSON.parse(config).mcpServers.helium;
    const listTools = () =>
      fetch(url, {
        method: 'POST',
        headers: { ...headers, 'Content-Type': 'application/json', Accept: 'application/json, text/event-stream' },
        body: JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/list' }),
      }).then((response) => response.status);
    assert.equal(await listTools(), 200);
    const query = `branch_id=${branch.id}&role_name=app_owner&database_name=app`;
    assert.equal(
      (await fetch(`${process.env.HELIUM_API_URL}/${path}/connection_uri?${query}`, { headers })).status,
      403,
    );
    await admin.click('Revoke');
    await admin.submit('Revoke the key');
    assert.equal(await listTools(), 401);
  },
};

const pattern = new RegExp(process.argv[2] ?? '');
await runSteps(browser, Object.fromEntries(Object.entries(steps).filter(([name]) => pattern.test(name))));
