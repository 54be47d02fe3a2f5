// Runs one client of test_serverless_driver.py, named by the first argument. Each inserts a product in a transaction,
// and prints what a query then returns. The driver keeps its defaults.

import assert from "node:assert/strict";
import { Client, neon, Pool } from "@neondatabase/serverless";

const name = process.argv[2];
const connectionString = process.env.DATABASE_URL!;

async function drizzleTable() {
  const { pgTable, serial, text } = await import("drizzle-orm/pg-core");
  return pgTable("product", { id: serial().primaryKey(), name: text().notNull() });
}

async function prismaWith(adapter: any) {
  const { PrismaClient } = await import("./generated/client.mts");
  return new PrismaClient({ adapter });
}

const clients: Record<string, () => Promise<any[]>> = {
  async driver_http() {
    const sql = neon(connectionString);
    const values = [new Date(0), Buffer.from([0, 255]), [1, null], { a: "é" }];
    const [row] = await sql.query("SELECT $1::timestamptz AS a, $2::bytea AS b, $3::int[] AS c, $4::jsonb AS d", values);
    assert.deepEqual(Object.values(row), values);
    await assert.rejects(sql`SELECT 1 / 0`, { name: "NeonDbError", code: "22012" });
    const results = await sql.transaction(
      [sql`INSERT INTO product (name) VALUES (${name})`, sql`SHOW transaction_isolation`, sql`TABLE product`],
      { isolationLevel: "RepeatableRead" },
    );
    assert.equal(results[1][0].transaction_isolation, "repeatable read");
    return results[2];
  },
  async driver_websocket() {
    const client = new Client(connectionString);
    await client.connect();
    await client.query("BEGIN");
    await client.query({ name: "add", text: "INSERT INTO product (name) VALUES ($1)", values: [name] });
    await client.query("COMMIT");
    const large = "x".repeat(1_000_000);
    assert.equal((await client.query("SELECT $1::text AS x", [large])).rows[0].x, large);
    const { rows } = await client.query("TABLE product");
    await client.end();
    const wrong = new Client(connectionString.replace("@", "wrong@"));
    wrong.on("error", () => {});
    await assert.rejects(wrong.connect().then(() => wrong.query("SELECT 1")), { code: "28P01" });
    return rows;
  },
  async drizzle_http() {
    const db = (await import("drizzle-orm/neon-http")).drizzle(connectionString);
    const product = await drizzleTable();
    return (await db.batch([db.insert(product).values({ name }), db.select().from(product)]))[1];
  },
  async drizzle_websocket() {
    const db = (await import("drizzle-orm/neon-serverless")).drizzle(connectionString);
    const product = await drizzleTable();
    await db.transaction((tx) => tx.insert(product).values({ name }));
    return db.select().from(product);
  },
  async kysely_http() {
    const [{ Kysely }, { NeonDialect }] = await Promise.all([import("kysely"), import("kysely-neon")]);
    const db = new Kysely<any>({ dialect: new NeonDialect({ neon: neon(connectionString) }) });
    await db.insertInto("product").values({ name }).execute();
    return db.selectFrom("product").selectAll().execute();
  },
  async kysely_websocket() {
    const { Kysely, PostgresDialect } = await import("kysely");
    const db = new Kysely<any>({ dialect: new PostgresDialect({ pool: new Pool({ connectionString }) }) });
    await db.transaction().execute((tx) => tx.insertInto("product").values({ name }).execute());
    return db.selectFrom("product").selectAll().execute();
  },
  async prisma_http() {
    const prisma = await prismaWith(new (await import("@prisma/adapter-neon")).PrismaNeonHttp(connectionString, {}));
    await prisma.product.create({ data: { name } });
    return prisma.product.findMany();
  },
  async prisma_websocket() {
    const prisma = await prismaWith(new (await import("@prisma/adapter-neon")).PrismaNeon({ connectionString }));
    await prisma.$transaction((tx) => tx.product.create({ data: { name } }), { maxWait: 180_000, timeout: 180_000 });
    return prisma.product.findMany();
  },
};

const rows = await clients[name]();
process.stdout.write(JSON.stringify(rows.map((row) => row.name)), () => process.exit(0));
