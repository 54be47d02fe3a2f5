// Goes from the URL of a stock server to a masked branch that refreshes, and saves pictures on the way.
// Arguments: the URL for Helium, a superuser's connection string, and the directory for the pictures.
import assert from 'node:assert/strict';
import { Visitor, launch, psql, run, runSteps, signInLink } from './harness.mjs';

const [url, superuser, pictures] = process.argv.slice(2);
const browser = await launch();
const user = await Visitor.open(browser, await signInLink());
const { page } = user;
const helium = (...words) => run('helium', ...words, '--project', 'shop');
const slots = () => psql(superuser, 'SELECT count(*) FROM pg_replication_slots');

async function look(name) {
  await user.audit(name);
  await page.screenshot({ path: `${pictures}/source_${name}.png` });
}

await runSteps(browser, {
  async 'the check shows the SQL that fixes a problem'() {
    await psql(
      superuser,
      `ALTER ROLE follower NOREPLICATION; CREATE ROLE app LOGIN; ALTER DATABASE postgres OWNER TO app;
      CREATE TABLE users AS SELECT 1 AS id, 'ann@corp.test' AS email; ALTER TABLE users OWNER TO app`,
    );
    await user.goTo('Follow a database');
    await user.fill('Connection URL', url);
    await user.role('combobox', 'Mode').selectOption('physical');
    await user.click('Check');
    await user.see('Must be fixed');
    await look('check');
    await psql(superuser, await page.locator('pre', { hasText: 'ALTER ROLE' }).first().innerText());
    await user.click('Check again');
    await page.getByText('Must be fixed').first().waitFor({ state: 'detached' });
    assert.ok(await user.role('button', 'Start following').isDisabled());
    await user.role('checkbox', 'Accept this risk').check();
    assert.equal(await slots(), '0');
  },
  async 'the copy shows its progress'() {
    await user.fill('Project name', 'shop');
    await user.fill('Limit of the copy in MB/s', '3');
    await user.click('Start following');
    await user.see(/^Copied /);
    await page.screenshot({ path: `${pictures}/source_copy.png` });
    await user.see(/^Following$/);
    await user.click('Rehearse the cutover');
    await user.see('The rehearsal runs on');
    await look('status');
  },
  async 'the other screens work without an endpoint'() {
    for (const screen of [
      'Overview',
      'Tables',
      'Diff',
      'Merge requests',
      'Monitoring',
      'Endpoints',
      'Roles and databases',
      'Masking',
      'Coding agents',
      'Operations',
      'Settings',
      'SQL editor',
    ]) {
      await user.goTo(screen);
      await page.waitForFunction((title) => document.title.startsWith(title), screen);
      await look(screen.toLowerCase().replaceAll(' ', '_'));
      assert.deepEqual(await page.getByRole('alert').allInnerTexts(), [], screen);
    }
    await user.sql('SELECT email FROM users');
    await user.cell('ann@corp.test').waitFor();
  },
  async 'a masked branch refreshes'() {
    await helium('masking', 'set', 'users.email=email', 'users.id=keep');
    await user.goTo('Masking');
    await user.click('New anonymized branch');
    await user.fill('Name', 'masked');
    await user.role('combobox', 'Refresh').selectOption('manual');
    await user.submit('Create the branch');
    await user.see('Finished');
    const child = await helium('branch', 'create', 'dev', '--from', 'masked');
    assert.match(await psql(child, 'SELECT email FROM users'), /@example.com$/);
    await user.click('Refresh now');
    await user.submit('Refresh');
    await user.role('row', /^2 Current masked/).waitFor();
    await user.click('Schedule');
    await user.role('combobox', 'Refresh').selectOption('yearly');
    await user.fill('Maximum age in days', '14');
    await user.submit('Save');
    await user.see('Expires in 14 days');
    await look('generations');
    await user.goTo('Branches');
    await user.role('img', 'Masked, reset it for newer data').click();
    await look('branches');
  },
  async 'an admin pauses, resumes and removes the source'() {
    await user.goTo('Source');
    await user.click('Pause');
    await user.submit('Pause');
    await user.click('Resume');
    await user.see(/^Following$/);
    await psql(superuser, 'ALTER ROLE follower NOLOGIN');
    await psql(superuser, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'follower'");
    await user.see('not permitted to log in');
    await page.emulateMedia({ colorScheme: 'dark' });
    await look('error');
    await psql(superuser, 'ALTER ROLE follower LOGIN');
    await user.click('More actions for the source');
    await user.click('Remove');
    await user.fill('Type shop to confirm', 'shop');
    await user.submit('Remove the source');
    await user.see('This project follows no server');
    assert.equal(await slots(), '0');
    assert.ok(!(await Promise.all(user.received)).join().includes(new URL(url).password));
  },
});
