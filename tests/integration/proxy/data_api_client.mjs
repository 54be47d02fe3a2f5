// Uses the Data API through the stock postgrest-js, and /sql through the stock serverless driver, with signed tokens.
// It serves its own JWKS, prints that URL, and then reads the Data API's URL and a connection string from stdin.
import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { createInterface } from 'node:readline';
import { neon, neonConfig } from '@neondatabase/serverless';
import { PostgrestClient } from '@supabase/postgrest-js';
import { SignJWT, UnsecuredJWT, exportJWK, generateKeyPair } from 'jose';

const trusted = await generateKeyPair('RS256');
const untrusted = await generateKeyPair('RS256');
const edwards = await generateKeyPair('EdDSA');
const jwks = JSON.stringify({ keys: await Promise.all([trusted, edwards].map(async (pair) => ({ ...(await exportJWK(pair.publicKey)), kid: 'one' }))) });
const server = createServer((request, response) => response.end(jwks));
await new Promise((done) => server.listen(0, '127.0.0.1', done));
console.log(`http://127.0.0.1:${server.address().port}/jwks`);
const { url, uri } = JSON.parse((await createInterface({ input: process.stdin })[Symbol.asyncIterator]().next()).value);

const sign = (claims, key = trusted.privateKey, alg = 'RS256') =>
  new SignJWT({ aud: 'shop', exp: Math.floor(Date.now() / 1000) + 3600, ...claims })
    .setProtectedHeader({ alg, kid: 'one' })
    .sign(key);
const client = (token) => new PostgrestClient(url, { headers: token ? { Authorization: `Bearer ${token}` } : {} });
const data = async (request) => (await request.throwOnError()).data;
const first = client(await sign({ sub: 'first' }));
const second = client(await sign({ sub: 'second' }, edwards.privateKey, 'EdDSA'));

// Writes, and row-level security.
await data(first.from('tag').insert([{ id: 1, name: 'red' }, { id: 2, name: 'a,"b"' }]));
assert.deepEqual(await data(first.from('note').insert({ body: 'one', tag_id: 1, data: { a: { b: 2 } } }).select('id,owner').single()),
  { id: 1, owner: 'first' });
await data(first.from('note').insert([{ body: 'two' }, { body: 'three', tag_id: 1 }]));
await data(second.from('note').insert({ body: 'other' }));
assert.equal((await second.from('note').insert({ body: 'forged', owner: 'first' })).status, 403);
assert.deepEqual(await data(second.from('note').select('body')), [{ body: 'other' }]);
assert.deepEqual(await data(first.from('note').update({ body: '2' }).eq('body', 'two').select('body')), [{ body: '2' }]);
assert.deepEqual(await data(first.from('tag').upsert({ id: 1, name: 'blue' }).select()), [{ id: 1, name: 'blue' }]);
assert.equal((await first.from('tag').insert({ id: 1, name: 'again' })).error.code, '23505');
assert.equal((await first.from('note').delete().gt('id', 0).select().single()).error.code, 'PGRST116');

// Filters, order, ranges, counts and embedding. The failed delete above has removed nothing.
const page = await first.from('note').select('id', { count: 'exact' }).order('id', { ascending: false }).range(1, 1);
assert.deepEqual([page.data, page.count], [[{ id: 2 }], 3]);
assert.deepEqual(await data(first.from('note').select('id').or('body.like.th*,and(id.eq.2,tag_id.is.null)').order('id')),
  [{ id: 2 }, { id: 3 }]);
assert.deepEqual(await data(first.from('note').select('n:data->a->>b').in('id', [1]).not('body', 'eq', 'x')), [{ n: '2' }]);
assert.deepEqual(await data(first.from('note').select('id,tag(name)').lte('id', 2).order('id')),
  [{ id: 1, tag: { name: 'blue' } }, { id: 2, tag: null }]);
assert.deepEqual(await data(first.from('tag').select('id,note!inner(id)').eq('note.body', 'three')), [{ id: 1, note: [{ id: 3 }] }]);
assert.equal(await data(first.from('note').select().eq('id', 99).maybeSingle()), null);
assert.deepEqual(await data(first.from('note').delete().eq('id', 3).select('id')), [{ id: 3 }]);

// Functions.
assert.equal(await data(first.rpc('add', { a: 2 })), 3);
assert.equal(await data(first.rpc('add', { a: 2, b: 5 }, { get: true })), 7);
assert.equal((await first.rpc('nothing')).status, 204);
assert.deepEqual(await data(first.rpc('notes_after', { n: 0 }).select('id,tag(name)').eq('id', 1)), [{ id: 1, tag: { name: 'blue' } }]);

// Unsupported requests and bad tokens.
assert.equal((await first.from('note').select('id.sum()')).status, 400);
assert.equal((await first.from('note').delete().gt('id', 0).explain()).status, 406);
assert.equal((await first.from('note').select('*', { count: 'exact', head: true })).count, 2);
assert.equal(await data(first.from('note').select('id', { count: 'planned' }).order('id').csv()), 'id\n1\n2');
assert.equal((await first.schema('pg_catalog').from('pg_roles').select()).status, 406);
for (const token of [undefined, await sign({ sub: 'first' }, untrusted.privateKey), await sign({ exp: 1 }), await sign({ exp: undefined }),
  await sign({ aud: 'other' }), await sign({ role: 'neondb_owner' }), new UnsecuredJWT({ aud: 'shop', exp: 4e9 }).encode()])
  assert.equal((await client(token).from('note').select()).status, 401);

// A token's holder can send SQL, but can neither forge claims nor change the role.
neonConfig.fetchEndpoint = `${new URL(url).origin}/sql`;
const sql = neon(uri, { authToken: await sign({ sub: 'second' }) });
assert.deepEqual(await sql`SELECT body FROM note`, [{ body: 'other' }]);
const forged = await sql.transaction([
  sql`SELECT set_config('request.jwt.claims', '{"sub":"first","exp":4000000000}', true)`, sql`SELECT body FROM note`]);
assert.deepEqual(forged[1], []);
await assert.rejects(sql`ALTER ROLE authenticated PASSWORD 'mine'`, { code: '42501' });
await assert.rejects(sql`CREATE TEMP TABLE copy AS SELECT 1`, { code: '42501' });
await assert.rejects(sql.transaction([sql`DELETE FROM note`, sql`COMMIT`]), { code: '42501' });
assert.deepEqual(await sql`SELECT auth.user_id() AS id, count(*) FROM note`, [{ id: 'second', count: '1' }]);
await assert.rejects(neon(uri, { authToken: await sign({ role: 'anonymous' }) })`TABLE tag`, /may not use the role/);
console.log(await sign({ sub: 'first' }));
process.exit(0);
