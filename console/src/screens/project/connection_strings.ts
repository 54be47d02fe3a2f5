// Builds what each kind of client needs to connect. docs/guides/connect.md explains the differences.

import type { Address } from '../../api/types';

export const CLIENTS = ['psql', 'URI', 'Node.js', 'Serverless', 'Prisma', 'Python', 'Java', 'Go'] as const;
export type Client = (typeof CLIENTS)[number];

export interface Login {
  address: Address;
  database: string;
  role: string;
  password: string;
  pooled: boolean;
}

// The result is also safe inside the quotes of a shell or a programming language.
const encode = (text: string) => encodeURIComponent(text).replaceAll("'", '%27');

const CA_FILE = '${HELIUM_REPO_DIR:-.helium}/proxy/ca.crt';

/** Returns the address of any endpoint of the cluster. Host names differ only in the endpoint's id. */
export function addressOf(endpointId: string, known: Address): Address {
  const [host, pooler_host] = [known.host, known.pooler_host].map((name) =>
    name.replace(known.endpoint_id, endpointId),
  );
  return { ...known, endpoint_id: endpointId, host: host!, pooler_host: pooler_host! };
}

/** Returns blocks of text to copy: a command or code, or environment variables followed by code. */
export function snippetsFor(client: Client, { address, database, role, password, pooled }: Login) {
  const user = `${encode(role)}:${encode(password)}`;
  const host = `${pooled ? address.pooler_host : address.host}:${address.port}`;
  // The default domain does not resolve. Only libpq has `hostaddr`, so other clients name the endpoint in `options`.
  const isLocal = address.hostaddr !== undefined;
  const hostaddr = isLocal ? `&hostaddr=${address.hostaddr}` : '';
  const libpq = `postgresql://${user}@${host}/${encode(database)}?sslmode=require${hostaddr}`;
  const endpoint = address.endpoint_id + (pooled ? '-pooler' : '');
  const place = isLocal
    ? `localhost:${address.port}/${encode(database)}?options=endpoint%3D${endpoint}&`
    : `${host}/${encode(database)}?`;
  const uri = (sslmode: string) => `postgresql://${user}@${place}sslmode=${sslmode}`;
  const nodeEnvironment =
    `export DATABASE_URL='${uri('verify-full')}'` + (isLocal ? `\nexport NODE_EXTRA_CA_CERTS=${CA_FILE}` : '');

  const server = `${isLocal ? 'localhost' : address.host}:${address.port}`;
  const driverSettings =
    address.port === 443
      ? ''
      : `\nneonConfig.fetchEndpoint = "https://${server}/sql";\nneonConfig.wsProxy = "${server}/v2";`;

  switch (client) {
    case 'psql':
      return [`psql '${libpq}'`];
    case 'URI':
      return [uri('require')];
    case 'Node.js':
      return [
        nodeEnvironment,
        'import pg from "pg";\n\nconst pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });',
      ];
    case 'Serverless':
      return [
        nodeEnvironment,
        `import { neon, neonConfig } from "@neondatabase/serverless";\n${driverSettings}\n` +
          `const sql = neon(process.env.DATABASE_URL);`,
      ];
    case 'Prisma':
      return [
        nodeEnvironment,
        'import { PrismaPg } from "@prisma/adapter-pg";\n\n' +
          'const adapter = new PrismaPg({ connectionString: process.env.DATABASE_URL });',
      ];
    case 'Python':
      return [`import psycopg\n\nconnection = psycopg.connect("${libpq}")`];
    case 'Java':
      return [
        `DriverManager.getConnection("jdbc:postgresql://${place}sslmode=require` +
          `&user=${encode(role)}&password=${encode(password)}")`,
      ];
    case 'Go':
      return [`conn, err := pgx.Connect(ctx, "${uri('require')}")`];
  }
}
