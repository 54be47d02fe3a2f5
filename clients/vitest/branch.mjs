// Creates temporary branches. This module does not import vitest, so that a global setup can use it.
import { readFileSync } from 'node:fs';
import { Project, connectionString } from './api.mjs';
import { withOneHost } from './hosts.mjs';

const { setInterval, clearInterval } = globalThis; // A test may replace the timers later.
const RENEWALS_PER_TTL = 10;

const setting = (name) => process.env[name]?.trim() ?? '';
let project;

function openProject() {
  for (const name of ['HELIUM_API_URL', 'HELIUM_API_KEY']) {
    if (!setting(name))
      throw new Error(
        `${name} is not set. Set HELIUM_API_URL to the API's address, and HELIUM_API_KEY to a key of 'helium api-key create'.`,
      );
  }
  return Project.open({
    url: setting('HELIUM_API_URL'),
    key: setting('HELIUM_API_KEY'),
    ca: setting('HELIUM_CA_FILE') && readFileSync(setting('HELIUM_CA_FILE'), 'utf8'),
    name: setting('HELIUM_PROJECT'),
  });
}

async function deleteBranch(path) {
  try {
    await project.request('DELETE', `${path}&hard_delete=true`);
  } catch (error) {
    // Status 422 means that the branch still has children. With the others, it is gone or someone keeps it.
    if (error.status === 422) await project.request('DELETE', path);
    else if ([403, 409].includes(error.status)) console.warn(`warning: ${error.message}`);
    else throw error;
  }
}

export async function createBranch(parent = setting('HELIUM_BRANCH')) {
  project ??= await openProject();
  const lifetime = { ttl_seconds: setting('HELIUM_TTL_SECONDS') || 600 }; // The server validates it.
  const created = await project.createBranch({ ...lifetime, parent_id: await project.parentId(parent) });
  // Requests to this path fail if someone has chosen to keep the branch. The factor allows for steps of the server's clock.
  const path = `/branches/${created.branch.id}?if_expires_within=${2 * lifetime.ttl_seconds}`;
  let hasEnded = false;
  const renew = () =>
    project.request('PATCH', path, { branch: lifetime }).catch((error) => {
      if (!hasEnded) console.warn(`warning: could not postpone the expiry of a branch: ${error.message}`);
    });
  const renewal = setInterval(renew, 1000 * Math.min(lifetime.ttl_seconds / RENEWALS_PER_TTL, 3600));
  renewal.unref?.();
  const end = () => {
    hasEnded = true;
    clearInterval(renewal);
    return deleteBranch(path);
  };
  try {
    await project.waitFor(created);
    const url = await withOneHost(connectionString(created, setting('HELIUM_DATABASE')));
    return { id: created.branch.id, url, delete: end };
  } catch (error) {
    await end();
    throw error;
  }
}
