// Submits the dialogs that manage projects, branches and people, and signs in with single sign-on.
//
//   node dialogs.mjs NODE_MODULES_OF_THE_IDENTITY_PROVIDER NODE_MODULES_OF_THE_DRIVERS
import assert from 'node:assert/strict';
import fs from 'node:fs';
import os from 'node:os';
import { Visitor, api, launch, psql, run, runSteps, signInLink, waitUntil } from './harness.mjs';
import { withProvider } from './identity_provider.mjs';

const [providerModules, driverModules] = process.argv.slice(2);
const HOSTILE = `a/b?c#d %41'"<i onerror=1>`;
const PRISMA_CONTRACT = `// use prisma-8
capabilities {
  +postgres15
  +postgresDriver
}
model t {
  x Int @id
}`;
const PRISMA_CONFIG = `import { defineConfig } from '@prisma/orm-postgres/config';
import { definePrismaConfig } from 'prisma/config';
export default definePrismaConfig({ orm: defineConfig({ contract: './prisma/contract.prisma' }) });`;

const created = await api('POST', 'projects', { project: { name: 'dialogs', branch: { database_name: 'app' } } });
const project = `projects/${created.project.id}`;
const uri = created.connection_uris[0].connection_uri;
await psql(uri, 'CREATE TABLE t AS SELECT 1 AS x');
const scratch = fs.mkdtempSync(`${os.tmpdir()}/helium-dialogs-`);
process.on('exit', () => fs.rmSync(scratch, { recursive: true }));

const browser = await launch();
const admin = await Visitor.open(browser, await signInLink());
const { page } = admin;
await admin.see('The projects of');
let member;

const branchNamed = async (name) =>
  (await api('GET', `${project}/branches`)).branches.find((each) => each.name === name);
const choose = (menu, item) => admin.click(menu).then(() => admin.role('menuitem', item).click());
const select = (label, option) => page.getByLabel(label, { exact: true }).selectOption({ label: option });
const confirmName = (name) => page.getByLabel(/to confirm$/).fill(name);

/** Checks the open dialog with axe, and submits it. */
async function submit(name) {
  await page.getByRole('dialog').getByRole('button', { name, exact: true }).waitFor();
  await admin.audit(`the dialog "${name}"`);
  await admin.submit(name);
}

/** Returns the text that the dialog offers for copying, and closes it. */
async function takeSecret() {
  const secret = await page.getByRole('dialog').locator('pre').innerText();
  await admin.click('Close');
  return secret;
}

await runSteps(browser, {
  async 'roles and databases'() {
    await admin.open(`/${project}/databases`);
    await admin.click('New role');
    await admin.fill('Name', HOSTILE);
    await submit('Create and show the password');
    const first = await takeSecret();
    await choose(`Actions for the role ${HOSTILE}`, 'Reset the password');
    await submit('Reset and show the password');
    const second = await takeSecret();
    assert.notEqual(second, first);
    await choose(`Actions for the role ${HOSTILE}`, 'Show the password');
    assert.equal(await takeSecret(), second);

    await admin.click('New database');
    await admin.fill('Name', 'second');
    await select('Owner', HOSTILE);
    await submit('Create the database');
    await choose('Actions for the database second', 'Change the name or owner');
    await admin.fill('Name', HOSTILE);
    await submit('Save');

    await admin.click('Connect');
    for (const picker of [/^Database: /, /^Role: /])
      await admin.click(picker).then(() => admin.role('option', HOSTILE).click());
    await admin.click('Show the password');
    await admin.see(second);
    assert.equal(
      await run('sh', '-c', `${await takeSecret()} -XAtc 'SELECT user, current_database()'`),
      `${HOSTILE}|${HOSTILE}`,
    );

    // The session of a tab must not prevent the deletion.
    await admin.open(`/${project}/sql?database=${encodeURIComponent(HOSTILE)}`);
    await admin.sql('SELECT user');
    await admin.cell(HOSTILE).waitFor();
    await admin.goTo('Tables');
    await admin.role('button', `Database: ${HOSTILE}`).waitFor();
    await admin.goTo('Roles and databases');
    for (const kind of ['database', 'role']) {
      await choose(`Actions for the ${kind} ${HOSTILE}`, 'Delete');
      assert.ok(await admin.role('button', `Delete the ${kind}`).isDisabled());
      await confirmName(HOSTILE);
      await submit(`Delete the ${kind}`);
    }
    assert.equal(await psql(uri, "SELECT count(*) FROM pg_roles WHERE rolname LIKE 'a/%'"), '0');
  },

  async 'the snippets for Node.js work'() {
    fs.symlinkSync(driverModules, `${scratch}/node_modules`);
    fs.mkdirSync(`${scratch}/prisma`);
    fs.writeFileSync(`${scratch}/prisma/contract.prisma`, PRISMA_CONTRACT);
    fs.writeFileSync(`${scratch}/prisma.config.ts`, PRISMA_CONFIG);
    await run('sh', '-c', `cd ${scratch} && DO_NOT_TRACK=1 node_modules/.bin/prisma contract emit`);
    await admin.click('Connect');
    await admin.click('Show the password');
    await admin.see(new URL(uri).password);
    for (const [client, query] of [
      ['Node.js', "(await pool.query('TABLE t')).rows"],
      ['Serverless', "await sql.query('TABLE t')"],
      ['Prisma', 'await db.orm.public.t.all()'],
    ]) {
      await admin.click(client);
      const [environment, code] = await page.getByRole('dialog').locator('pre').allInnerTexts();
      fs.writeFileSync(`${scratch}/client.mjs`, `${code}\nconsole.log(JSON.stringify(${query}));\nprocess.exit();`);
      assert.equal(await run('sh', '-c', `cd ${scratch}\n${environment}\nnode client.mjs`), '[{"x":1}]', client);
    }
    await admin.click('Close');
  },

  async endpoints() {
    await admin.goTo('Endpoints');
    await admin.click('Add a read replica');
    await submit('Create');
    const replica = (await api('GET', `${project}/endpoints`)).endpoints.find(({ type }) => type === 'read_only').id;
    const current = async () => (await api('GET', `${project}/endpoints/${replica}`)).endpoint;
    await admin.click('Connect');
    await admin.click('Endpoint: Primary');
    await admin.role('option', /^Replica/).click();
    await admin.click('Show the password');
    await admin.see(new URL(uri).password);
    assert.equal(await run('sh', '-c', `${await takeSecret()} -XAtc 'SELECT pg_is_in_recovery()'`), 't');

    const menu = `Actions for ${replica}`;
    await choose(menu, 'Restart').then(() => submit('Restart'));
    await choose(menu, 'Suspend').then(() => submit('Suspend'));
    assert.equal((await current()).current_state, 'idle');
    await choose(menu, 'Settings');
    await select('Suspend', 'Never');
    await submit('Save');
    assert.equal((await current()).suspend_timeout_seconds, -1);
    await choose(menu, 'Delete').then(() => submit('Delete'));
    assert.equal((await api('GET', `${project}/endpoints`)).endpoints.length, 1);
  },

  async 'sessions, locks and slow queries'() {
    const blocker = psql(`${uri}&application_name=blocker`, 'LOCK t; SELECT pg_sleep(600)').catch(String);
    await admin.open(`/${project}/monitoring?view=sessions`);
    await admin.see('AccessExclusiveLock');
    await admin.click('Show the table names');
    await admin.see('relation public.t');
    await page.getByRole('row').filter({ hasText: 'blocker' }).getByRole('button').click();
    await admin.click('End the session');
    await submit('End the session');
    assert.match(await blocker, /terminating connection/);

    await admin.click('Slow queries');
    await admin.click('Turn them on');
    await admin.role('button', 'Turn them on').waitFor({ state: 'detached' });
    await psql(uri, 'SELECT -x AS measured FROM t');
    await admin.see('AS measured');
  },

  async branches() {
    await admin.goTo('Branches');
    await admin.click('New branch');
    await admin.fill('Name', 'draft');
    await select('Delete automatically', 'After 1 day');
    await submit('Create the branch');
    await choose('More actions for draft', 'Rename');
    await admin.fill('Name', 'fix');
    await submit('Rename');
    const menu = 'More actions for fix';
    await choose(menu, 'Set the expiry').then(() => submit('Save'));
    assert.ok((await branchNamed('fix')).expires_at);
    await choose(menu, 'Set the expiry');
    await select('Delete automatically', 'Never');
    await submit('Save');
    assert.ok(!(await branchNamed('fix')).expires_at);

    await choose(menu, 'Protect');
    await admin.see('fix is protected.');
    await choose(menu, 'Remove the protection').then(() => submit('Remove the protection'));
    await psql(uri, 'UPDATE t SET x = 2');
    await choose(menu, 'Reset from the parent').then(() => submit('Reset the branch'));
    const query = `branch_id=${(await branchNamed('fix')).id}&role_name=app_owner&database_name=app`;
    assert.equal(await psql((await api('GET', `${project}/connection_uri?${query}`)).uri, 'TABLE t'), '2');

    await choose(menu, 'Delete').then(() => submit('Delete the branch'));
    await admin.click('Deleted (1)');
    await admin.click('Recover');
    await choose(menu, 'Make it the default').then(() => submit('Make it the default'));
    assert.ok((await branchNamed('fix')).default);
    await api('POST', `${project}/branches/${created.branch.id}/set_as_default`);
    await choose(menu, 'Delete').then(() => submit('Delete the branch'));
    await admin.click('Deleted (1)');
    await admin.click('Delete permanently');
    await confirmName('fix');
    await submit('Delete permanently');
    await admin.see('No deleted branches');
  },

  async 'API keys'() {
    await admin.open('/api-keys');
    await admin.role('button', 'New key').first().click();
    await admin.fill('Name', 'script');
    await submit('Create the key');
    const headers = { Authorization: `Bearer ${await takeSecret()}` };
    const status = async () => (await fetch(`${process.env.HELIUM_API_URL}/${project}`, { headers })).status;
    assert.equal(await status(), 200);
    await page.getByRole('row').filter({ hasText: 'script' }).getByRole('button').click();
    await submit('Revoke the key');
    assert.equal(await status(), 401);
  },

  async 'single sign-on'() {
    await admin.goTo('Single sign-on');
    const accounts = { one: { email: 'one@example.com', name: 'One', groups: ['developers'] }, two: { groups: [] } };
    assert.equal(await page.locator('pre').innerText(), `${admin.origin}/sign-in/sso`);
    await withProvider(providerModules, admin.origin, accounts, async (issuer) => {
      await admin.fill('Issuer', issuer);
      await admin.fill('Name on the sign-in button', 'Example');
      await admin.fill('Client id', 'helium');
      await admin.fill('Client secret', 'client secret');
      await admin.click('Add a group');
      await admin.fill('Group', 'developers');
      await admin.click('Save');
      await admin.role('button', 'Turn off').waitFor();

      for (const subject of ['two', 'one']) {
        if (member) await member.page.close();
        member = await Visitor.open(browser, `${admin.origin}/${project}/sql`);
        member.otherHosts.push(new URL(issuer).host);
        await member.page.context().addCookies([{ name: 'subject', value: subject, url: issuer }]);
        await member.click('Continue with Example');
        if (subject === 'two') await member.page.getByRole('alert').waitFor();
      }
      // The sign-in returns to the page that the user asked for.
      await member.sql('SELECT x + 70 FROM t');
      await member.cell('72').waitFor();
    });
  },

  async 'a member only reads a protected branch'() {
    const protect = (value) =>
      api('PATCH', `${project}/branches/${created.branch.id}`, { branch: { protected: value } });
    await protect(true);
    await member.page.reload();
    await member.sql('BEGIN READ WRITE; DELETE FROM t');
    await member.see('during recovery');
    await member.see('will not see later changes');
    assert.equal(await psql(uri, 'TABLE t'), '2');
    await protect(false);

    await admin.click('Turn off');
    await submit('Turn it off');
    await member.role('heading', 'Sign in').waitFor();
    await member.page.close();
  },

  async 'members and organizations'() {
    await admin.goTo('Members');
    await admin.click('Rename the organization');
    await admin.fill('Name', 'Example');
    await submit('Rename');
    await admin.click('Invite');
    await admin.fill('Email', 'new@example.com');
    await submit('Create the invitation');
    const invited = await Visitor.open(browser, await takeSecret());
    await invited.fill('Your name', 'New');
    await invited.fill('Choose a password', 'a long password');
    await invited.click('Accept the invitation');
    await invited.goTo('Account');
    await invited.fill('Current password', 'a long password');
    await invited.fill('New password', 'another long password');
    await invited.click('Change the password');
    await invited.see('Changed your password');

    await page.reload();
    await select('Role of New', 'Viewer');
    await admin.see('Changed the role of New');
    await admin.click('Remove New');
    await submit('Remove');
    await invited.page.goto(admin.origin);
    await invited.see('You belong to no organization');
    await invited.page.close();

    await admin.goTo('Organizations');
    await admin.click('Delete New');
    await submit('Delete the user');
    await admin.click('New organization');
    await admin.fill('Name', 'Other');
    await submit('Create the organization');
    await admin.click('Delete Other');
    await confirmName('Other');
    await submit('Delete the organization');
  },

  async 'settings, deletion and recovery of a project'() {
    const current = async () => (await api('GET', project)).project;
    await admin.open(`/${project}/settings`);
    await select('Restore window', '1 h');
    await admin.role('button', 'Save').first().click();
    await submit('Shorten it');
    assert.equal((await current()).history_retention_seconds, 3600);
    await admin.fill('Allowed addresses', '127.0.0.0/8\n::1');
    await admin.click('Save');
    await waitUntil('the addresses', async () => (await current()).settings.allowed_ips?.ips?.length === 2);

    await admin.click('Delete the project');
    await confirmName('dialogs');
    await submit('Delete the project');
    await admin.click('Recover');
    await admin.role('link', /^dialogs/).waitFor();
    assert.equal(await psql(uri, 'TABLE t'), '2');
  },
});
