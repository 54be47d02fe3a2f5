// A user's journey through the console. Without FULL_SIZE, it takes only the main steps.
import assert from 'node:assert/strict';
import { Visitor, api, launch, psql, run, runSteps, signInLink, waitUntil } from './harness.mjs';

const HOSTILE = '<img src=x onerror=alert(1)>';
const MAIN_STEPS = ['create a project', 'run SQL', 'edit a row', 'branch, drop a table and restore'];

const browser = await launch();
const admin = await Visitor.open(browser, await signInLink());
const { page } = admin;
let project, uri;

const elementCount = () => page.evaluate(() => document.querySelectorAll('*').length);
const mainEndpoint = async () => {
  const { branches } = await api('GET', `${project}/branches`);
  return (await api('GET', `${project}/branches/${branches.find((branch) => branch.default).id}/endpoints`))
    .endpoints[0];
};

const exportCsv = () => admin.download(() => admin.click(/export CSV$/i));

const steps = {
  async 'create a project'() {
    await admin.see('No projects yet');
    assert.ok(!page.url().includes('link='));
    await admin.click('New project');
    await admin.fill('Name', HOSTILE);
    await admin.submit('Create the project');
    await admin.role('heading', HOSTILE).waitFor();
    await admin.audit('the overview');
    project = new URL(page.url()).pathname.slice(1);
    ({ uri } = await api('GET', `${project}/connection_uri?role_name=app_owner&database_name=app`));
  },

  async 'run SQL'() {
    await admin.goTo('SQL editor');
    await admin.sql(`CREATE TABLE product (id int PRIMARY KEY, name text, "${HOSTILE}" text);
      INSERT INTO product VALUES (1, 'balloon', '${HOSTILE}'), (2, 'a;"b"', NULL);
      SELECT * FROM product ORDER BY id;`);
    await admin.cell(HOSTILE).waitFor();
    await admin.audit('a result');
    assert.equal(await exportCsv(), `${await psql(uri, 'COPY (TABLE product ORDER BY id) TO STDOUT CSV HEADER')}\n`);

    await admin.sql("SELECT 1;\nSELECT '🎈', nmae FROM product;\nDROP TABLE product;");
    await admin.see('Perhaps you meant to reference the column');
    assert.equal(await page.locator('.cm-lintRange-error').innerText(), 'nmae');

    await admin.sql('\\d product');
    await admin.see('"product_pkey" PRIMARY KEY');
    await admin.sql('\\connect postgres\nDROP TABLE product');
    await admin.see('The console cannot run \\connect');

    await admin.role('button', 'Query product').waitFor();
    await admin.role('textbox', 'SQL').click();
    await page.keyboard.press('Control+a');
    await page.keyboard.type('TABLE produ');
    await admin.role('option', /^product/).waitFor();
  },

  async 'a tab is a session'() {
    await admin.sql('BEGIN; DELETE FROM product');
    await admin.see('A transaction is open');
    await admin.sql('SELECT count(*) + 70 FROM product');
    await admin.cell('70').waitFor();
    assert.equal(await psql(uri, 'SELECT count(*) FROM product'), '2');
    await admin.click('Roll back');
    await admin.see('The statement succeeded');

    await admin.sql('SELECT pg_sleep(600)');
    await waitUntil(
      'the statement',
      async () => (await psql(uri, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")) === '1',
    );
    await admin.click('Cancel');
    await admin.see('canceling statement due to user request');

    // A statement that writes commits at once, although its result has more than one page.
    await admin.sql('CREATE TABLE n (i int); INSERT INTO n SELECT generate_series(1, 2500) RETURNING i');
    await admin.see('2,500 rows');
    assert.equal(await psql(uri, 'SELECT count(*) FROM n'), '2500');
  },

  async 'read a plan'() {
    await admin.sql('DELETE FROM product WHERE id = 1', 'Analyze');
    await admin.role('button', /Index Scan on product using product_pkey/).waitFor();
    await admin.audit('a plan');
    assert.equal(await psql(uri, 'SELECT count(*) FROM product'), '2');
  },

  async 'a million rows'() {
    // On a very busy machine, the cursor can close before the test has scrolled.
    await waitUntil('the second page', async () => {
      await admin.sql('SELECT i, md5(i::text) FROM (SELECT generate_series(1, 1000000) AS i) numbers');
      await admin.see('First 1,000 rows');
      await admin.cell('1').hover();
      await page.mouse.wheel(0, 100_000);
      await admin.see(/First 2,000 rows|The cursor is closed/);
      return page.getByText('First 2,000 rows').isVisible();
    });
    assert.ok((await elementCount()) < 2500);
    assert.equal((await exportCsv()).split('\n').length, 1_000_002);

    // Only the last statement gets a cursor, so the browser receives all of these rows.
    await admin.sql("SELECT generate_series(1, 1000000); SELECT 'end'");
    await admin.cell('end').waitFor();
    await admin.click('Result 1');
    await admin.see(/First 100,000 of 1,000,000 rows/);
    assert.ok((await elementCount()) < 2500);
    const debug = await page.context().newCDPSession(page);
    await debug.send('HeapProfiler.collectGarbage');
    assert.ok((await debug.send('Runtime.getHeapUsage')).usedSize < 150e6);
  },

  async 'edit a row'() {
    await admin.goTo('Tables');
    await admin.click(/^product/);
    await admin.editCell(admin.cell('balloon'), "bal'loon");
    await admin.see('1 unsaved change');
    await admin.audit('a table');
    await admin.click('Review the SQL');
    await admin.see(`UPDATE public.product SET name = 'bal''loon' WHERE id = '1';`);
    assert.equal(await psql(uri, 'SELECT name FROM product WHERE id = 1'), 'balloon');
    await admin.submit('Run and commit');
    assert.equal(await psql(uri, 'SELECT name FROM product WHERE id = 1'), "bal'loon");

    await admin.click('Filter');
    await admin.fill('Value', '2');
    await admin.submit('Apply');
    await admin.see('Rows 1 to 1');
    await page.getByRole('row').filter({ hasText: 'a;"b"' }).getByRole('checkbox').check();
    await admin.click('Delete 1 row');
    await admin.click('Add a row');
    await admin.fill('id', '3');
    await admin.submit('Add to the changes');
    await admin.click('Review the SQL');
    await admin.submit('Run and commit');
    assert.equal(await psql(uri, 'SELECT id FROM product ORDER BY id'), '1\n3');
    await admin.click('Remove the filter on id');
    await admin.see('Rows 1 to 2');
    await admin.role('columnheader', /^name/).click();
    await page.waitForURL(/sort=name/);
  },

  async 'branch, drop a table and restore'() {
    await page.keyboard.press('Control+k');
    await admin.role('textbox', 'Search').fill('new branch');
    await admin.click(/^New branch/);
    await admin.fill('Name', HOSTILE);
    await admin.submit('Create the branch');
    await admin.role('button', `Branch: ${HOSTILE}`).click();
    await admin.role('option', 'main').click();

    // The margins keep the moment apart from both commits, although the console rounds it to milliseconds.
    const before = await psql(uri, 'SELECT t FROM (SELECT pg_sleep(0.01), clock_timestamp() AS t, pg_sleep(0.01)) s');
    await admin.goTo('SQL editor');
    await admin.sql('DROP TABLE product');
    await admin.see('The statement succeeded');
    assert.equal(await psql(uri, "SELECT to_regclass('product')"), '');

    await admin.goTo('Branches');
    await admin.fill('Time of the moment', before);
    await admin.audit('the graph');
    await admin.click('Query here');
    await admin.sql('SELECT name FROM product');
    await admin.cell("bal'loon").waitFor();

    await admin.goTo('Branches');
    await admin.fill('Time of the moment', before);
    await admin.click('Restore to here');
    await admin.see(/loses every change.* of WAL/);
    await admin.audit('the restore dialog');
    await admin.submit('Restore the branch');
    assert.equal(await psql(uri, 'SELECT name FROM product WHERE id = 1'), "bal'loon");
  },

  async 'an open console keeps no endpoint awake'() {
    await admin.goTo('SQL editor');
    await admin.sql('SELECT 41');
    await admin.cell('41').waitFor();
    await admin.see('This is a new session');
    await admin.goTo('Monitoring');
    await admin.see('Transactions per second');
    await admin.audit('the charts');
    await admin.click('Sessions and locks');
    await admin.see('helium-console');
    // The timeout is longer than the period in which the list of sessions is refreshed.
    await api('PATCH', `${project}/endpoints/${(await mainEndpoint()).id}`, {
      endpoint: { suspend_timeout_seconds: 4 },
    });
    await waitUntil('the suspension', async () => (await mainEndpoint()).current_state === 'idle');
    for (const screen of ['Overview', 'Branches', 'Endpoints', 'Roles and databases']) {
      await admin.goTo(screen);
      await page.waitForFunction(() => !document.querySelector('.loading'));
      assert.equal((await mainEndpoint()).current_state, 'idle', screen);
    }
    await api('PATCH', `${project}/endpoints/${(await mainEndpoint()).id}`, {
      endpoint: { suspend_timeout_seconds: 0 },
    });
  },

  async 'the password arrives only on request'() {
    const { password } = new URL(uri);
    const hasPassword = async () => (await Promise.all(admin.received)).some((text) => text.includes(password));
    assert.ok(!(await hasPassword()));
    await admin.click('Connect');
    await admin.click('Show the password');
    await admin.see(password);
    assert.ok(await hasPassword());
    const shown = () => page.getByRole('dialog').locator('pre').innerText();
    assert.equal(await run('sh', '-c', `${await shown()} -XAtc 'SELECT count(*) FROM product'`), '2');
    await admin.click('URI');
    await page.getByLabel('Connection pooling').check();
    assert.equal(await psql(await shown(), 'SELECT count(*) FROM product'), '2');
    await page.keyboard.press('Escape');
  },

  async 'a password that Helium does not know'() {
    await psql(uri, "ALTER ROLE app_owner PASSWORD 'changed with SQL'");
    await page.goto(`${admin.origin}/${project}/sql`);
    await admin.fill('Password', 'changed with SQL');
    await admin.submit('Connect');
    await admin.role('button', 'Query product').waitFor();
  },

  async 'a thousand branches'() {
    const names = Array.from({ length: 1000 }, (_, index) => `preview-${index}`);
    for (const name of names) await api('POST', `${project}/branches`, { branch: { name } });
    await admin.goTo('Branches');
    await page.reload();
    await admin.see('1,003');
    await admin
      .role('option', /^preview-/)
      .first()
      .waitFor();
    assert.ok((await elementCount()) < 1500);
    await admin.fill('Find a branch', 'preview-500');
    await admin.role('option', /^preview-500/).waitFor();
  },

  async 'an invited viewer cannot write'() {
    await admin.goTo('All projects');
    await admin.goTo('Members');
    await admin.click('Invite');
    await admin.fill('Email', 'viewer@example.com');
    await page.getByLabel('Viewer').check();
    await admin.submit('Create the invitation');
    const viewer = await Visitor.open(browser, await page.getByRole('dialog').locator('pre').innerText(), {
      colorScheme: 'dark',
    });
    await page.keyboard.press('Escape');
    await viewer.fill('Your name', HOSTILE);
    await viewer.fill('Choose a password', 'a long password');
    await viewer.click('Accept the invitation');
    await viewer.signOut();

    await viewer.fill('Email', 'viewer@example.com');
    await viewer.fill('Password', 'a wrong password');
    await viewer.click('Sign in');
    await viewer.page.getByRole('alert').waitFor();
    await viewer.audit('the sign-in');
    await viewer.fill('Password', 'a long password');
    await viewer.click('Sign in');
    await viewer.click(/PostgreSQL \d+/);
    await viewer.goTo('SQL editor');
    await viewer.see('Viewers cannot read or change data');
    await viewer.audit("a viewer's editor");

    // The server must refuse what the console does not offer.
    const branch = `${project}/branches/${(await mainEndpoint()).branch_id}`;
    for (const [path, body] of [
      [`${branch}/sql_tickets`, { role_name: 'app_owner', database_name: 'app' }],
      [`${project}/branches`, {}],
    ]) {
      const post = ([path, body]) =>
        fetch(`/api/v2/${path}`, {
          method: 'POST',
          headers: { 'Content-Type': 'application/json', 'X-Helium-Token': localStorage['helium.token'] },
          body: JSON.stringify(body),
        }).then((response) => response.status);
      assert.equal(await viewer.page.evaluate(post, [path, body]), 403);
    }
    await admin.goTo('Audit log');
    await admin.role('cell', 'Refusal').first().waitFor();
    await admin.audit('the audit log');
  },
};

const mainSteps = Object.fromEntries(MAIN_STEPS.map((name) => [name, steps[name]]));
await runSteps(browser, process.env.FULL_SIZE ? steps : mainSteps);
