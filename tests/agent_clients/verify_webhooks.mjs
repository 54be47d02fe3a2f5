// Verifies requests of webhooks with the stock library of Standard Webhooks.
//
//   node verify_webhooks.mjs NODE_MODULES
//
// The input is a JSON array of {secret, body, headers}. The output is an array of booleans.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

const { Webhook, WebhookVerificationError } = createRequire(`${process.argv[2]}/`)("standardwebhooks");

async function isValid({ secret, body, headers }) {
  try {
    await new Webhook(secret).verify(body, headers);
    return true;
  } catch (error) {
    if (error instanceof WebhookVerificationError) return false;
    throw error;
  }
}

console.log(JSON.stringify(await Promise.all(JSON.parse(readFileSync(0, "utf8")).map(isValid))));
