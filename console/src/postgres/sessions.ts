// Opens SQL sessions with single-use tickets, so that the browser needs no database password.

import { ApiError, queryClient, request } from '../api/client';
import { promptForPassword } from '../ui/password_prompt';
import { Connection, PostgresError } from './connection';

/** Where a session connects, and as whom. */
export interface Target {
  projectId: string;
  branchId: string;
  database: string;
  role: string;
  /** A time in RFC 3339 format or an LSN, or empty for the present. */
  at: string;
}

export const targetKey = (target: Target) =>
  JSON.stringify([target.projectId, target.branchId, target.database, target.role, target.at]);
export const isLsn = (text: string) => /^[0-9a-f]{1,8}\/[0-9a-f]{1,8}$/i.test(text);

const SHARED_SESSION_IDLE_MS = 15_000;

/** The passwords that the user typed because Helium stores none. They are forgotten with the page. */
const typedPasswords = new Map<string, string>();

async function connectWithTicket(target: Target, password: string | undefined) {
  const moment = target.at === '' ? {} : isLsn(target.at) ? { lsn: target.at } : { timestamp: target.at };
  const { ticket, lsn } = await request<{ ticket: string; lsn?: string }>(
    'POST',
    `projects/${target.projectId}/branches/${target.branchId}/sql_tickets`,
    { role_name: target.role, database_name: target.database, password, ...moment },
  );
  const url = `${location.origin.replace(/^http/, 'ws')}/v2`;
  const parameters = { user: 'ticket', application_name: 'helium-console' };
  const connection = await Connection.open(url, parameters, `ticket=${ticket}`);
  connection.isFixedInTime = lsn !== undefined || target.at !== '';
  return connection;
}

export async function connect(target: Target) {
  const key = `${target.branchId}/${target.role}`;
  for (;;) {
    try {
      const connection = await connectWithTicket(target, typedPasswords.get(key));
      void queryClient.invalidateQueries({ queryKey: ['api', `projects/${target.projectId}/endpoints`] });
      return connection;
    } catch (error) {
      const needsPassword =
        (error instanceof ApiError && error.status === 412) ||
        (error instanceof PostgresError && error.notice.code === '28P01');
      if (!needsPassword) throw error;
      const password = await promptForPassword(target.role, typedPasswords.delete(key));
      if (password === undefined) throw new Error(`The role ${target.role} needs its password.`);
      typedPasswords.set(key, password);
    }
  }
}

const sharedSessions = new Map<string, { queue: Promise<unknown>; connection?: Connection; timer?: number }>();

/** Runs `work` alone on the session that the console uses for its own queries to `target`. */
export function withSession<T>(target: Target, work: (connection: Connection) => Promise<T>): Promise<T> {
  const session = sharedSessions.get(targetKey(target)) ?? { queue: Promise.resolve() };
  sharedSessions.set(targetKey(target), session);
  const result = session.queue.then(async () => {
    clearTimeout(session.timer);
    if (!session.connection || session.connection.closeReason) {
      session.connection = await connect(target);
      // Without a limit, a query that waits for the lock of a tab's open transaction would block all later ones.
      await session.connection.query(
        "SELECT set_config('lock_timeout', '5s', false), set_config('statement_timeout', '60s', false)",
      );
    }
    const connection = session.connection;
    try {
      return await work(connection);
    } finally {
      // Closing the session rolls back a transaction that `work` left open.
      if (connection.status !== 'idle') connection.close();
      session.timer = window.setTimeout(() => connection.close(), SHARED_SESSION_IDLE_MS);
    }
  });
  session.queue = result.catch(() => {});
  return result;
}

/** Closes the idle sessions of withSession(), which would prevent DROP DATABASE. */
export async function closeSharedSessions() {
  await Promise.all(
    [...sharedSessions.values()].map((session) => session.queue.then(() => session.connection?.close())),
  );
}

/** Runs a query of the catalog that returns one JSON value. */
export async function queryJson<T>(target: Target, sql: string): Promise<T> {
  // Otherwise the query could call a function that another role has put into the schema public.
  const settings = { search_path: 'pg_catalog, pg_temp' };
  const { rows } = await withSession(target, (connection) => connection.query(sql, settings));
  return JSON.parse(rows[0]?.[0] ?? 'null');
}
