// The action's entry point. Inputs, outputs and secrets follow "Workflow commands for GitHub Actions".
import { spawnSync } from 'node:child_process';
import { appendFileSync, readFileSync } from 'node:fs';
import { Project, connectionString } from './api.mjs';
import { describeSchemaChanges, putComment } from './comment.mjs';

const input = (name) => process.env[`INPUT_${name.toUpperCase()}`]?.trim() ?? '';

const workflowCommand = (name, value) => console.log(`::${name}::${value.replace(/[%\r\n]/g, encodeURIComponent)}`);

function appendValues(file, values) {
  for (const [name, value] of Object.entries(values)) {
    if (/[\r\n]/.test(value)) throw new Error(`the server sent an invalid value for ${name}`);
    appendFileSync(file, `${name}=${value}\n`);
  }
}

/** With this query string, a request fails if someone has chosen to keep the existing branch. */
const EXPIRY_CONDITION = `?if_expires_within=${2 * input('ttl-seconds')}`;

async function findPreview(project, name, origin) {
  const { branches, annotations } = await project.searchBranches(name);
  const branch = branches.find((each) => each.name === name);
  if (branch && annotations[branch.id]?.value.github !== origin)
    throw new Error(`branch '${name}' exists, but was not created for ${origin}. Set the input 'name' to another one.`);
  return branch;
}

async function deletePreview(project, name, origin) {
  const branch = await findPreview(project, name, origin);
  if (!branch) return;
  await project.request('DELETE', `/branches/${branch.id}${EXPIRY_CONDITION}`);
  console.log(`Deleted branch '${name}' (${branch.id}).`);
}

function migrate(variables) {
  // This keeps the secrets out of logs. A hostile script can still read them from this process.
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('INPUT_'));
  const options = { stdio: 'inherit', env: { ...Object.fromEntries(inherited), ...variables } };
  const { status, signal, error } = spawnSync('bash', ['-eo', 'pipefail', '-c', input('migrate')], options);
  if (status !== 0) throw new Error(`the migration failed: ${error?.message ?? signal ?? `exit status ${status}`}`);
}

async function run() {
  for (const name of ['api-url', 'api-key']) {
    if (!input(name)) throw new Error(`the input ${name} is empty. GitHub gives no secrets to pull requests from forks.`);
  }
  const event = JSON.parse(readFileSync(process.env.GITHUB_EVENT_PATH, 'utf8'));
  const number = event.pull_request?.number;
  const name = input('name') || (number ? `preview/${number}` : `run/${process.env.GITHUB_RUN_ID}`);
  const origin = process.env.GITHUB_REPOSITORY + (number ? `#${number}` : '');
  const project = await Project.open({ url: input('api-url'), key: input('api-key'), ca: input('ca'), name: input('project') });
  if (number && event.action === 'closed') return deletePreview(project, name, origin);

  if (number && input('migrate') && event.pull_request.head.repo?.full_name !== process.env.GITHUB_REPOSITORY)
    throw new Error('the action does not run the migration of a fork, which could read the API key and the data.');
  const parentId = await project.parentId(input('parent'));
  const old = await findPreview(project, name, origin);
  const options = { ...(old ? { replaces: old.id } : { name }), parent_id: parentId, ttl_seconds: input('ttl-seconds') };
  const created = await project.createBranch(options, { github: origin }, EXPIRY_CONDITION);
  await project.waitFor(created);
  for (const each of created.connection_uris ?? []) workflowCommand('add-mask', each.connection_parameters.password);
  const { id } = created.branch;
  console.log(`Created branch '${name}' (${id}).`);
  const url = connectionString(created, input('database'));
  const variables = { DATABASE_URL: url, HELIUM_BRANCH: id, HELIUM_PROJECT: project.id };
  appendValues(process.env.GITHUB_ENV, variables);
  appendValues(process.env.GITHUB_OUTPUT, { 'branch-id': id, 'database-url': url });
  if (!input('migrate')) return;

  migrate(variables);
  if (!number || !input('github-token')) return;
  const changes = await describeSchemaChanges(project, id, input('database'));
  await putComment(input('github-token'), number, `### Database branch \`${name.replaceAll('`', "'")}\``, changes);
}

await run().catch((error) => {
  workflowCommand('error', error.message);
  process.exitCode = 1;
});
