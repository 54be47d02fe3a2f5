// Connects the stock MCP client to a server, and relays requests for a test.
//
//   node mcp_client.mjs NODE_MODULES URL MODE     with the API key in HELIUM_API_KEY
//
// MODE is "legacy" or "auto". The first line of output describes the connection. Then each line of input is the
// parameters of one tools/call, and each line of output is its result.
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const [modules, url, mode] = process.argv.slice(2);
const { Client, StreamableHTTPClientTransport } = createRequire(`${modules}/`)("@modelcontextprotocol/client");
const client = new Client({ name: "helium-tests", version: "1" }, { versionNegotiation: { mode } });
const headers = { Authorization: `Bearer ${process.env.HELIUM_API_KEY}` };
await client.connect(new StreamableHTTPClientTransport(new URL(url), { requestInit: { headers } }));
const { tools } = await client.listTools();
console.log(JSON.stringify({ version: client.getNegotiatedProtocolVersion(), server: client.getServerVersion(), tools }));
for await (const line of createInterface({ input: process.stdin })) {
  const result = await client.callTool(JSON.parse(line), { timeout: 180_000 }).catch(({ code, message }) => ({ code, message }));
  console.log(JSON.stringify(result));
}
await client.close();
