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
  // The forms are those of the API, in src/control/api/connection_strings.h.
  const direct = address.address;
  const endpoint = address.endpoint_id + (pooled ? '-pooler' : '');
  const host = direct?.host ?? (pooled ? address.pooler_host : address.host);
  const port = direct?.port ?? address.port;
  const needsTls = direct?.needs_tls ?? true;
  const place = (sslmode: string) =>
    `${host}:${port}/${encode(database)}?` +
    [needsTls && `sslmode=${sslmode}`, direct && `options=endpoint%3D${endpoint}`].filter(Boolean).join('&');
  const uri = (sslmode: string) => `postgresql://${user}@${place(sslmode)}`;
  const nodeEnvironment = `export DATABASE_URL='${uri('verify-full')}'`;
  // The serverless driver always uses TLS.
  const trustCa = needsTls ? '' : '\nhelium ca >helium-ca.crt\nexport NODE_EXTRA_CA_CERTS=$PWD/helium-ca.crt';

  const server = `${direct?.host ?? address.host}:${port}`;
  const driverSettings =
    port === 443 && !direct
      ? ''
      : `\nneonConfig.fetchEndpoint = "https://${server}/sql";\nneonConfig.wsProxy = "${server}/v2";`;

  switch (client) {
    case 'psql':
      return [`psql '${uri('require')}'`];
    case 'URI':
      return [uri('require')];
    case 'Node.js':
      return [
        nodeEnvironment,
        'import pg from "pg";\n\nconst pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });',
      ];
    case 'Serverless':
      return [
        nodeEnvironment + trustCa,
        `import { neon, neonConfig } from "@neondatabase/serverless";\n${driverSettings}\n` +
          `const sql = neon(process.env.DATABASE_URL);`,
      ];
    case 'Prisma':
      return [
        nodeEnvironment,
        'import postgres from "@prisma/orm-postgres/runtime";\n' +
          'import { contractFromJson } from "@prisma/orm-postgres/static";\n' +
          'import json from "./prisma/contract.json" with { type: "json" };\n\n' +
          'const db = postgres({ contract: contractFromJson(json), url: process.env.DATABASE_URL });',
      ];
    case 'Python':
      return [`import psycopg\n\nconnection = psycopg.connect("${uri('require')}")`];
    case 'Java':
      return [
        `DriverManager.getConnection("jdbc:postgresql://${place('require')}` +
          `&user=${encode(role)}&password=${encode(password)}")`,
      ];
    case 'Go':
      return [`conn, err := pgx.Connect(ctx, "${uri('require')}")`];
  }
}
