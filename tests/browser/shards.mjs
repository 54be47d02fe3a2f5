// Checks the list of shards during and after a split, and saves pictures of it. Projects must begin with 4 shards.
//
//   node shards.mjs DIRECTORY
import assert from 'node:assert/strict';
import { Visitor, api, launch, signInLink } from './harness.mjs';

const { project } = await api('POST', 'projects', { project: { name: 'large' } });
const browser = await launch();
try {
  const user = await Visitor.open(browser, await signInLink());
  await user.see('The projects of');
  async function check(name, text) {
    await user.open(`/projects/${project.id}`);
    await user.see(text);
    await user.page.getByRole('row').last().scrollIntoViewIfNeeded();
    await user.audit(name);
    await user.page.screenshot({ path: `${process.argv[2]}/${name}.png` });
  }
  await check('shards', 'Serving');

  // A real split of so little data could end before the page shows it.
  const { shards } = await api('GET', `projects/${project.id}/shards`);
  shards[2].state = 'copied';
  shards[3].state = 'copying';
  await user.page.route('**/shards', (route) =>
    route.fulfill({ json: { split_phase: 'copying', former_count: 2, shards } }),
  );
  await check('split', '1 of 2');
  assert.deepEqual(user.problems, []);
} finally {
  await browser.close();
}
