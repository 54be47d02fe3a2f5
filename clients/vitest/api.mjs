// A client of Helium's HTTP API, for the vitest package and the GitHub Action. It does not use fetch(), which tests often
// replace, and which cannot be given a certificate authority.
import { randomUUID } from 'node:crypto';
import http from 'node:http';
import https from 'node:https';
import { text } from 'node:stream/consumers';

const RETRY_PAUSES_MS = [50, 100, 200, 500, ...Array(30).fill(1000)];
const RETRIED_STATUSES = [423, 429, 502, 503, 504];
const RESPONSE_TIMEOUT_MS = 60_000;
const OPERATION_POLLS = 1200;
const POLL_MS = 100;

const { setTimeout } = globalThis; // A test may replace the timers later.
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** Returns the object with this id or name. An empty name selects the only object. */
function pick(objects, kind, name) {
  let found = objects.filter((each) => each.id === name);
  if (found.length === 0) found = objects.filter((each) => !name || each.name === name);
  if (found.length === 1) return found[0];
  const limit = 'A restricted key sees only its parent and the branches that were created with it. ';
  throw new Error(
    `the API key sees ${found.length ? 'more than one' : 'no'} ${kind}${name ? ` named '${name}'` : ''}. ` +
      (kind === 'branch' && !found.length ? limit : '') +
      `Choose one with HELIUM_${kind.toUpperCase()}, or with the action's input.`,
  );
}

/** Returns the owner's connection string for a database, from the response to the creation of a branch. */
export function connectionString(created, name) {
  const database = pick(created.databases, 'database', name);
  const found = created.connection_uris?.find((each) => each.connection_parameters.database === database.name);
  if (found) return found.connection_uri;
  throw new Error(`the password of role '${database.owner_name}' is not stored. Reset it on the parent branch.`);
}

export class Project {
  id;
  #url;
  #key;
  #ca;

  /** `ca` is PEM text, or empty for the system's authorities. An empty `name` selects the only project of the key. */
  static async open({ url, key, ca, name }) {
    if (!/^https:\/\/|^http:\/\/(127(\.\d+){3}|\[::1\]|([\w.-]+\.)?localhost)(:\d+)?(\/|$)/.test(url))
      throw new Error("the API's URL must begin with https://, so that the API key is not sent without encryption.");
    const project = new Project();
    project.#url = url.replace(/(\/api\/v2)?\/*$/, '/api/v2/projects');
    project.#key = key;
    project.#ca = ca || undefined;
    const { projects } = await project.request('GET', `?limit=400&search=${encodeURIComponent(name)}`);
    project.id = pick(projects, 'project', name).id;
    project.#url += `/${project.id}`;
    return project;
  }

  /** Returns the `branches` whose name or id contains `part`, and their `annotations`. */
  searchBranches(part) {
    return this.request('GET', `/branches?search=${encodeURIComponent(part)}`);
  }

  /** Returns undefined for an empty name, so that the server chooses the parent. */
  async parentId(name) {
    return name ? pick((await this.searchBranches(name)).branches, 'branch', name).id : undefined;
  }

  /** Creates a branch with an endpoint. Pass the response to waitFor() before you connect. */
  createBranch(branch, annotation, query = '') {
    const body = { branch, endpoints: [{ type: 'read_write' }], annotation_value: annotation };
    return this.request('POST', `/branches${query}`, body);
  }

  /** Waits until the operations of a response have finished. */
  async waitFor(response) {
    for (let operation of response.operations) {
      for (let polls = 0; operation.status === 'running' && polls < OPERATION_POLLS; polls++) {
        await sleep(POLL_MS);
        ({ operation } = await this.request('GET', `/operations/${operation.id}`));
      }
      if (operation.status !== 'finished')
        throw new Error(`operation ${operation.id} has not finished: ${operation.error ?? 'timeout'}`);
    }
  }

  /** Returns the JSON of a successful response. `path` is relative to the project. An error has the HTTP `status`, if any. */
  async request(method, path, body) {
    const requestId = randomUUID(); // With it, a retry after a lost response creates no second branch.
    for (const pause of [...RETRY_PAUSES_MS, null]) {
      const { status, content, error } = await this.#send(method, path, body, requestId).catch((error) => ({ error }));
      if (status < 300) return content;
      const mayRetry = error ? this.id && error.code !== 'ETIMEDOUT' : RETRIED_STATUSES.includes(status);
      if (!mayRetry || pause === null) {
        const message = error
          ? `${error.message || error.code}. Check the URL and the certificate authority.`
          : (content.message ?? `status ${status}`);
        throw Object.assign(new Error(`${method} ${this.#url}${path} failed: ${message}`), { status });
      }
      await sleep(pause);
    }
  }

  async #send(method, path, body, requestId) {
    const headers = { Authorization: `Bearer ${this.#key}`, 'Content-Type': 'application/json', 'Idempotency-Key': requestId };
    const options = { method, headers, ca: this.#ca, timeout: RESPONSE_TIMEOUT_MS };
    const response = await new Promise((resolve, reject) => {
      const request = (this.#url.startsWith('https') ? https : http).request(this.#url + path, options, resolve);
      request.on('timeout', () => request.destroy(Object.assign(new Error('timed out'), { code: 'ETIMEDOUT' })));
      request.on('error', reject).end(body && JSON.stringify(body));
    });
    return { status: response.statusCode, content: JSON.parse((await text(response)) || '{}') };
  }
}
