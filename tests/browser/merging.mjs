// Makes a change on a branch, resolves a conflict, merges, undoes the merge, and at full size merges with a
// migration. psql checks each step.
import assert from 'node:assert/strict';
import { Visitor, api, launch, psql, runSteps, signInLink } from './harness.mjs';

const HOSTILE = '<img src=x onerror=alert(1)>';

const created = await api('POST', 'projects', { project: { name: 'merging', branch: { database_name: 'app' } } });
const project = `projects/${created.project.id}`;
const uri = created.connection_uris[0].connection_uri;
await psql(
  uri,
  `CREATE TABLE product (id int PRIMARY KEY, name text, price numeric);
   INSERT INTO product VALUES (1, 'balloon', 10), (2, 'kite', 20), (3, 'lantern', 30)`,
);
const products = () => psql(uri, 'TABLE product ORDER BY id');

const browser = await launch();
const user = await Visitor.open(browser, await signInLink());
const { page } = user;
await user.see('The projects of');

await runSteps(browser, {
  async 'try a change on a branch'() {
    await user.open(`/${project}/sql`);
    await user.sql(
      `UPDATE product SET price = price + 1 WHERE id < 3;
       DELETE FROM product WHERE id = 3;
       INSERT INTO product VALUES (4, '${HOSTILE}', 40)`,
      'Try on a branch',
    );
    await user.see('1 row added, 2 rows changed, 1 row removed.');
    await user.role('cell', HOSTILE).waitFor();
    assert.deepEqual(await page.locator('td.cell-changed').allInnerTexts(), ['10 → 11', '20 → 21']);
    await user.audit('the changes of a trial');
    assert.equal(await products(), '1|balloon|10\n2|kite|20\n3|lantern|30');
  },

  async 'resolve a conflict'() {
    await psql(uri, "UPDATE product SET price = 9 WHERE id = 1; UPDATE product SET name = 'red kite' WHERE id = 2");
    await user.click('Merge');
    assert.ok(await user.role('radio', 'Merge the schema and the rows').isChecked());
    await user.submit('Create the request');
    await user.requestIs('Conflicts');
    const conflict = user.role('group', 'Conflict in public.product id = 1');
    await conflict.waitFor();
    assert.equal(await user.role('group', /^Conflict in/).count(), 1);
    const price = conflict.getByRole('row', { name: /^price/ });
    assert.deepEqual(await price.getByRole('cell').allInnerTexts(), ['10', '9', '11']);
    assert.ok(await user.role('button', 'Merge').isDisabled());
    await user.role('radio', 'Edit the values').check();
    await user.fill('New value of price', '9.5');
    await user.audit('a conflict');
    await user.click('Save and rehearse');
    await user.requestIs('Ready');
    assert.equal(await products(), '1|balloon|9\n2|red kite|20\n3|lantern|30');
  },

  async merge() {
    await user.click('Merge');
    await user.see('inserted 1 row, updated 2 rows and deleted 1 row');
    await user.submit('Merge now');
    await user.requestIs('Merged');
    await user.audit('a merged request');
    assert.equal(await products(), `1|balloon|9.5\n2|red kite|21\n4|${HOSTILE}|40`);
  },

  async 'undo the merge, and keep a later change'() {
    await psql(uri, "INSERT INTO product VALUES (5, 'ribbon', 50)");
    await user.click('Undo this merge');
    await user.role('heading', 'Undo a merge into main').waitFor();
    await user.requestIs('Ready');
    await user.click('Apply');
    await user.submit('Apply now');
    await user.requestIs('Merged');
    assert.equal(await products(), '1|balloon|9\n2|red kite|20\n3|lantern|30\n5|ribbon|50');
  },

  async 'run the later statements of the trial as a migration'() {
    const migration = 'ALTER TABLE product ADD cents int;\nUPDATE product SET cents = price * 100;';
    await user.goTo('SQL editor');
    await user.sql(
      `BEGIN; ${migration} SELECT count(*) FROM product; COMMIT;
       BEGIN; DELETE FROM product; ROLLBACK; SELECT 'the end'`,
    );
    await user.cell('the end').waitFor();
    await user.click('Merge');
    assert.equal(await user.role('textbox', 'Migration').inputValue(), migration);
    await user.submit('Create the request');
    await user.requestIs('Ready');
    await user.click('Merge');
    const dialog = page.getByRole('dialog');
    await dialog.getByText(migration).waitFor();
    await dialog.getByRole('row', { name: /^public\.product Reads and writes/ }).waitFor();
    await user.audit('the confirmation of a migration');
    await user.submit('Merge now');
    await user.requestIs('Merged');
    assert.equal(await products(), '1|balloon|9|900\n2|red kite|20|2000\n3|lantern|30|3000\n5|ribbon|50|5000');
  },
});
