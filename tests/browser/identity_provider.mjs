import { spawn } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import readline from 'node:readline';

/** Runs oidc-provider for the console at `origin`, until `action` has finished. That gets the issuer. */
export async function withProvider(modules, origin, accounts, action) {
  using scratch = fs.mkdtempDisposableSync(`${os.tmpdir()}/helium-provider-`);
  fs.writeFileSync(`${scratch.path}/accounts`, JSON.stringify(accounts));
  const script = `${import.meta.dirname}/../identity_provider/provider.mjs`;
  const provider = spawn('node', [script, modules, `${origin}/sign-in/sso`, `${scratch.path}/accounts`], {
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  try {
    let issuer;
    for await (const line of readline.createInterface(provider.stdout)) {
      if ((issuer = /^issuer (.*)/.exec(line)?.[1])) break;
    }
    await action(issuer);
  } finally {
    provider.kill();
  }
}
