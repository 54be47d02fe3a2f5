// Takes, changes, compares, restores, schedules and deletes snapshots.
import assert from 'node:assert/strict';
import { Visitor, api, launch, psql, runSteps, signInLink } from './harness.mjs';

const created = await api('POST', 'projects', { project: { name: 'snapshots' } });
const project = `projects/${created.project.id}`;
const main = `${project}/branches/${created.branch.id}`;
const uri = created.connection_uris[0].connection_uri;
await psql(uri, "CREATE TABLE t (id int PRIMARY KEY, note text); INSERT INTO t VALUES (1, 'first')");
const earlier = await psql(uri, 'SELECT clock_timestamp()');
await psql(uri, "UPDATE t SET note = 'second'");

const browser = await launch();
const user = await Visitor.open(browser, await signInLink(), { timezoneId: 'Asia/Kolkata' });
await user.see('The projects of');
const openScreen = () => user.open(`/${project}/snapshots`);
const snapshots = async () => (await api('GET', `${project}/snapshots`)).snapshots;
const note = () => psql(uri, 'SELECT note FROM t');
const choose = (name, action) => user.click(`More actions for ${name}`).then(() => user.click(action));

await runSteps(browser, {
  async 'take and change'() {
    await openScreen();
    for (const [name, at] of [
      ['a + b & c', earlier],
      ['present', ''],
    ]) {
      await user.click('Take a snapshot');
      await user.fill('Name', name);
      await user.fill('Time or LSN', at);
      await user.select('Delete automatically', 'At another time');
      await user.fill('Time of deletion', '2099-01-01 05:30');
      await user.submit('Take the snapshot');
    }
    await choose('a + b & c', 'Change the name or expiry');
    await user.fill('Name', 'past');
    await user.submit('Save');
    await choose('present', 'Change the name or expiry');
    await user.select('Delete automatically', 'Never');
    await user.submit('Save');
    const [past, present] = await snapshots();
    assert.deepEqual(
      [past.name, Date.parse(past.expires_at), present.expires_at],
      ['past', Date.UTC(2099, 0), undefined],
    );
    assert.equal(past.timestamp.slice(0, 19), new Date(earlier).toISOString().slice(0, 19));
    await choose('past', 'Diff to now');
    await user.see('From past at');
    await user.see('second');
  },

  async 'restore into a new branch, and finalize'() {
    await openScreen();
    await user.click('Restore past');
    await user.submit('Create the branch');
    await user.audit('the snapshots');
    await user.click('Browse');
    await user.cell('first').waitFor();
    assert.equal(await note(), 'second');
    await user.goTo('Snapshots');
    await user.click('Finalize');
    await user.see('second');
    await user.fill('Keep the current state as the branch', 'before');
    await user.submit('Replace the data');
    assert.equal(await note(), 'first');
    await user.role('button', 'Finalize').waitFor({ state: 'detached' });
    await user.role('button', 'Branch: main').waitFor();
    assert.deepEqual((await api('GET', `${project}/branches`)).branches.map(({ name }) => name).sort(), [
      'before',
      'main',
    ]);
  },

  async 'restore in one step, and delete'() {
    await user.click('Restore present');
    await user.select('Restore into', 'An existing branch');
    await user.see('second');
    await user.submit('Replace the data');
    await choose('present', 'Delete');
    await user.submit('Delete the snapshot');
    assert.deepEqual([await note(), (await snapshots()).length], ['second', 1]);
  },

  async 'a change of the schedule preserves the entries of others'() {
    const path = `${main}/backup_schedule`;
    const yearly = { frequency: 'yearly', month: 2, day: 3, hour: 4, retention_seconds: 5000 };
    await user.click('Add an entry');
    await api('PUT', path, { schedule: [yearly] });
    await user.select('Frequency', 'Every week');
    await user.select('Day', 'Sunday');
    await user.submit('Save');
    await user.click('Change: Every year on February 3 at 4:00 UTC');
    await user.fill('Hour in UTC', '5');
    await user.audit('an entry of the schedule');
    await user.submit('Save');
    const weekly = { frequency: 'weekly', day: 7, hour: 0, retention_seconds: 14 * 86_400 };
    assert.deepEqual((await api('GET', path)).schedule, [{ ...yearly, hour: 5 }, weekly]);
    await user.click(/^Remove: Every year/);
    const sent = user.page.waitForRequest((request) => request.method() === 'PUT');
    await user.submit('Remove');
    assert.deepEqual((await sent).postDataJSON().previous, [{ ...yearly, hour: 5 }, weekly]);
    assert.deepEqual((await api('GET', path)).schedule, [weekly]);
  },

  async 'a long list has pages'() {
    for (let count = 0; count < 25; count++) await api('POST', `${main}/snapshot`);
    await user.page.reload();
    await user.click('Next page');
    await user.role('button', 'Restore past').waitFor();
  },
});
