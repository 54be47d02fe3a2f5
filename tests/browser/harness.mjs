// Drives Debian's Chromium against a running cluster. README.md lists the environment variables.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import fs from 'node:fs';
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';

const require = createRequire(`${process.env.NODE_MODULES}/index.js`);
const { chromium } = require('playwright-core');
const axe = require('axe-core');

const TIMEOUT_MS = Number(process.env.TIMEOUT_MS ?? 90_000);

const visitors = [];
let audits = 0;

export async function run(program, ...parameters) {
  return (await promisify(execFile)(program, parameters)).stdout.trim();
}

export const psql = (uri, sql) => run('psql', uri, '-XqAt', '-v', 'ON_ERROR_STOP=1', '-c', sql);
export const signInLink = async () => (await run('helium', 'console')).split('\n').at(-1).trim();

export async function waitUntil(what, condition) {
  for (const deadline = Date.now() + TIMEOUT_MS; !(await condition()); await sleep(100)) {
    assert.ok(Date.now() < deadline, `timed out waiting for ${what}`);
  }
}

/** Calls the API with an owner key, outside the browser, and waits for the operations. */
export async function api(method, path, body) {
  const response = await fetch(`${process.env.HELIUM_API_URL}/${path}`, {
    method,
    headers: { Authorization: `Bearer ${process.env.HELIUM_API_KEY}`, 'Content-Type': 'application/json' },
    body: body && JSON.stringify(body),
  });
  const content = await response.json().catch(() => ({}));
  assert.ok(response.ok, `${method} ${path}: ${content.message}`);
  for (const { id, project_id, status } of method === 'GET' ? [] : (content.operations ?? [])) {
    if (status === 'running')
      await waitUntil(
        'an operation',
        async () => (await api('GET', `projects/${project_id}/operations/${id}`)).operation.status !== 'running',
      );
  }
  return content;
}

export const launch = () =>
  chromium.launch({ executablePath: '/usr/bin/chromium-headless-shell', args: ['--no-proxy-server', '--disable-gpu'] });

/** Runs the steps in order, and fails if a visitor has recorded a problem. It then closes the browser. */
export async function runSteps(browser, steps) {
  try {
    for (const [name, step] of Object.entries(steps)) {
      console.log(`${(performance.now() / 1000).toFixed(1)} s: ${name}`);
      await step();
    }
    console.log(`${(performance.now() / 1000).toFixed(1)} s: done`);
    assert.deepEqual(
      visitors.flatMap((visitor) => visitor.problems),
      [],
    );
  } catch (error) {
    for (const { page, problems } of visitors.filter(({ page }) => !page.isClosed()))
      console.log(problems, page.url(), await page.locator('body').innerText().catch(String));
    throw error;
  } finally {
    await browser.close();
  }
}

/** One person's browser window. It records everything that must not happen in `problems`. */
export class Visitor {
  problems = [];
  /** Promises of the bodies of all API responses and WebSocket frames. */
  received = [];
  /** The hosts besides the console's own that the page may contact. */
  otherHosts = [];

  static async open(browser, url, options = {}) {
    const context = await browser.newContext({
      viewport: { width: 1440, height: 900 },
      reducedMotion: 'reduce',
      ...options,
    });
    context.setDefaultTimeout(TIMEOUT_MS);
    const visitor = new Visitor(await context.newPage(), new URL(url));
    await visitor.page.goto(url);
    return visitor;
  }

  constructor(page, { host, origin }) {
    Object.assign(this, { page, origin });
    visitors.push(this);
    const checkHost = (url) =>
      /^(data|blob):/.test(url) ||
      [host, ...this.otherHosts].includes(new URL(url).host) ||
      this.problems.push(`request to ${url}`);
    page.on('pageerror', (error) => this.problems.push(`script error: ${error.stack}`));
    page.on('console', (message) => {
      // Chromium logs each failed response, also one that the console expects and shows. A busy server may send 503.
      if (['error', 'warning'].includes(message.type()) && !/status of (4\d\d|503)/.test(message.text()))
        this.problems.push(`${message.type()}: ${message.text()} ${message.location().url}`);
    });
    page.on('dialog', (dialog) => {
      if (dialog.type() !== 'beforeunload') this.problems.push(`dialog: ${dialog.message()}`);
      return dialog.accept();
    });
    page.on('request', (request) => checkHost(request.url()));
    page.on(
      'response',
      (response) => response.url().includes('/api/') && this.received.push(response.text().catch(() => '')),
    );
    page.on('websocket', (socket) => {
      checkHost(socket.url());
      socket.on('framereceived', ({ payload }) => this.received.push(payload.toString()));
    });
  }

  role = (role, name) => this.page.getByRole(role, { name, exact: typeof name === 'string' });
  click = (name) =>
    this.role('button', name)
      .or(this.role('link', name))
      .or(this.role('tab', name))
      .or(this.role('menuitem', name))
      .last()
      .click();
  fill = (label, value) => this.page.getByLabel(label, { exact: true }).fill(value);
  select = (name, label) => this.role('combobox', name).selectOption({ label });
  see = (text) => this.page.getByText(text).first().waitFor();
  goTo = (screen) => this.role('navigation', 'Main').getByRole('link', { name: screen, exact: true }).click();
  cell = (text) => this.role('gridcell', text).first();
  requestIs = (state) => this.role('status', 'State of the request').getByText(state).waitFor();

  /** Submits the dialog with its button `name`, and waits until that has succeeded. */
  async submit(name) {
    const button = this.page.getByRole('dialog').getByRole('button', { name, exact: true });
    await button.click();
    await button.waitFor({ state: 'detached' });
  }

  /** Replaces the text in the SQL editor and clicks `button`. It does not wait for the result. */
  async sql(text, button = 'Run') {
    await this.role('textbox', 'SQL').click();
    await this.page.keyboard.press('Control+a');
    await this.page.keyboard.insertText(text);
    await this.page.keyboard.press('Escape');
    await this.click(button);
  }

  /** Types into a cell of a table. The field appears some time after the double click. */
  async editCell(cell, text) {
    await cell.dblclick();
    const field = this.page.locator('.ag-cell-editor, .ag-large-text').locator('input, textarea');
    await field.fill(text);
    await field.press('Enter');
    await field.waitFor({ state: 'detached' });
  }

  /** Returns the text of the file that `action` downloads. A large export takes minutes on a busy machine. */
  async download(action) {
    const [file] = await Promise.all([this.page.waitForEvent('download', { timeout: 10 * TIMEOUT_MS }), action()]);
    return fs.readFileSync(await file.path(), 'utf8');
  }

  /** Changes the URL without a reload. */
  open = (path) => this.page.evaluate((url) => history.pushState(null, '', url), path);

  async signOut() {
    await this.click(/^Account menu/);
    // The form appears before the page is loaded again, and would lose what is typed into it.
    await Promise.all([this.page.waitForEvent('load'), this.click('Sign out')]);
  }

  /** Waits until nothing is loading, and then records axe's findings and markup that came from a name or a value. */
  async audit(name) {
    await this.page.waitForFunction(
      () =>
        document.querySelector('h1') &&
        !document.querySelector('.loading, [data-loading]') &&
        document.getAnimations().every((each) => each.effect.getTiming().iterations === Infinity),
    );
    if (await this.page.locator('[onerror]').count()) this.problems.push(`text became markup on ${name}`);
    // axe takes seconds of processor time, so the short form of a script runs it only on its first page.
    if (process.env.FULL_SIZE === '' && audits++ > 0) return;
    if (!(await this.page.evaluate(() => 'axe' in window))) await this.page.evaluate(axe.source);
    // The page can change while axe reads it, for example when a notification fades. A real finding stays.
    let violations;
    for (let attempt = 0; attempt < 3 && violations?.length !== 0; attempt++) {
      if (attempt > 0) await sleep(1000);
      ({ violations } = await this.page.evaluate(() =>
        window.axe.run({ resultTypes: ['violations'], preload: false }),
      ));
    }
    for (const { id, nodes } of violations)
      this.problems.push(`axe on ${name}: ${id}: ${nodes[0].html.slice(0, 200)}: ${nodes[0].failureSummary}`);
  }
}
