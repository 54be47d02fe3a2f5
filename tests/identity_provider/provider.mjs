// An OpenID Connect provider for tests, on a free port of the loopback interface. It prints its issuer URL.
//
//   node provider.mjs NODE_MODULES REDIRECT_URI ACCOUNTS_FILE
//
// ACCOUNTS_FILE is a JSON object with the claims of each subject, and is read again for each sign-in. The provider
// signs in whoever the cookie `subject` names. Its one client is `helium`, with the secret `client secret`.
import crypto from 'node:crypto';
import fs from 'node:fs';
import http from 'node:http';
import path from 'node:path';

const [nodeModules, redirectUri, accountsFile] = process.argv.slice(2);
const { default: Provider } = await import(path.join(nodeModules, 'oidc-provider/lib/index.js'));

const server = http.createServer();
await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve));
const issuer = `http://127.0.0.1:${server.address().port}`;
const provider = new Provider(issuer, {
  clients: [{ client_id: 'helium', client_secret: 'client secret', redirect_uris: [redirectUri] }],
  jwks: { keys: [crypto.generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' })] },
  claims: { email: ['email', 'email_verified'], profile: ['name', 'groups'] },
  cookies: { keys: ['test'] },
  pkce: { required: () => true },
  features: { devInteractions: { enabled: false } },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, ...JSON.parse(fs.readFileSync(accountsFile))[sub] }) }),
});

const serveProvider = provider.callback();
server.on('request', async (request, response) => {
  if (!request.url.startsWith('/interaction/')) return serveProvider(request, response);
  const accountId = /subject=(\w+)/.exec(request.headers.cookie)[1];
  const grant = new provider.Grant({ accountId, clientId: 'helium' });
  grant.addOIDCScope('openid email profile');
  await provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
});
console.log(`issuer ${issuer}`);
