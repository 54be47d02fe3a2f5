import { Menu } from '@mantine/core';
import { Ban, LockOpen, Unplug, Users } from 'lucide-react';
import { useState } from 'react';
import { queryClient } from '../../api/client';
import { endpointPath, useApi, useSqlAccess } from '../../api/queries';
import type { Endpoint } from '../../api/types';
import { queryJson, withSession } from '../../postgres/sessions';
import { useProjectScope } from '../../shell/scope';
import { confirmLoss } from '../../ui/dialogs';
import { formatDuration } from '../../ui/format';
import { Card, List, MoreMenu, Status, Tag } from '../../ui/layout';
import { ActionButton, Empty, Loaded } from '../../ui/states';
import { Suspended } from './suspended';

interface Session {
  pid: number;
  role: string;
  database: string;
  application: string;
  state: string | null;
  wait_event: string | null;
  query: string | null;
  transaction_started_at: string | null;
  blocked_by: number[];
}
interface Lock {
  pid: number;
  type: string;
  mode: string;
  granted: boolean;
  database: string | null;
  relation_oid: number | null;
}
interface Response {
  state: 'ok' | 'asleep';
  sessions: Session[];
  locks: Lock[];
}

/** The names of relations, by database and OID. */
type RelationNames = Map<string | null, Record<string, string>>;

const nameOf = (lock: Lock, names: RelationNames) => lock.relation_oid && names.get(lock.database)?.[lock.relation_oid];

const REFRESH_MS = 3000;
const ROWS_MAX = 200;

export function Sessions({ endpoint }: { endpoint: Endpoint }) {
  const query = useApi<Response>(`${endpointPath(endpoint)}/sessions`, { refetchInterval: REFRESH_MS });
  function content({ state, sessions, locks }: Response) {
    if (state === 'asleep')
      return (
        <Card>
          <Suspended endpoint={endpoint}>A suspended endpoint has no sessions.</Suspended>
        </Card>
      );
    return (
      <>
        <Card title={`Sessions (${sessions.length})`}>
          <SessionList endpoint={endpoint} sessions={sessions} />
        </Card>
        <Locks key={endpoint.id} locks={locks} />
      </>
    );
  }
  return <Loaded query={query}>{content}</Loaded>;
}

function stateOf({ state, blocked_by }: Session) {
  if (blocked_by.length > 0) return <Status tone="bad">Blocked by {blocked_by.join(', ')}</Status>;
  return (
    <Status tone={state === 'active' ? 'good' : state?.includes('transaction') ? 'warn' : 'neutral'}>{state}</Status>
  );
}

function SessionList({ endpoint, sessions }: { endpoint: Endpoint; sessions: Session[] }) {
  // A role may signal its own sessions, so the console connects as the session's role.
  async function signal({ pid, role, database }: Session, name: 'pg_cancel_backend' | 'pg_terminate_backend') {
    const target = { projectId: endpoint.project_id, branchId: endpoint.branch_id, database, role, at: '' };
    await withSession(target, (connection) => connection.query(`SELECT ${name}(${Number(pid)})`));
    await queryClient.invalidateQueries({ queryKey: ['api'] });
  }
  const cancel = (session: Session) =>
    confirmLoss({
      title: `Cancel the statement of session ${session.pid}?`,
      loss: 'The statement fails, and the work of its transaction is lost.',
      submit: 'Cancel the statement',
      action: () => signal(session, 'pg_cancel_backend'),
    });
  const end = (session: Session) =>
    confirmLoss({
      title: `End session ${session.pid}?`,
      loss: 'Its client is disconnected, and its open transaction is rolled back.',
      submit: 'End the session',
      action: () => signal(session, 'pg_terminate_backend'),
    });

  if (sessions.length === 0) return <Empty icon={Users} title="No client is connected" />;
  const rank = (session: Session) => (session.blocked_by.length > 0 ? 0 : session.transaction_started_at ? 1 : 2);
  return (
    <List
      items={sessions.toSorted((a, b) => rank(a) - rank(b)).slice(0, ROWS_MAX)}
      itemKey={({ pid }) => pid}
      columns={[
        { title: 'Process', cell: ({ pid }) => <code>{pid}</code> },
        {
          title: 'Client',
          cell: ({ application, role, database }) => (
            <>
              <div className="strong">{application || 'Unnamed'}</div>
              <div className="dim small nowrap">
                {role} on {database}
              </div>
            </>
          ),
        },
        {
          title: 'State',
          cell: (session) => (
            <>
              {stateOf(session)}
              {session.state === 'active' && <div className="dim small">{session.wait_event}</div>}
            </>
          ),
        },
        {
          title: 'Latest statement',
          cell: ({ query }) =>
            query === null ? (
              <span className="dim">Hidden for superusers</span>
            ) : (
              <code className="statement" title={query}>
                {query}
              </code>
            ),
        },
        {
          title: 'Transaction age',
          right: true,
          cell: ({ transaction_started_at: start }) =>
            start && formatDuration(Math.max(0, Date.now() - Date.parse(start))),
        },
      ]}
      actions={(session) =>
        endpoint.type === 'read_write' &&
        session.query !== null && (
          <MoreMenu label={`Actions for session ${session.pid}`}>
            <Menu.Item leftSection={<Ban />} disabled={session.state !== 'active'} onClick={() => cancel(session)}>
              Cancel the statement
            </Menu.Item>
            <Menu.Item color="red" leftSection={<Unplug />} onClick={() => end(session)}>
              End the session
            </Menu.Item>
          </MoreMenu>
        )
      }
    />
  );
}

/** Only a session in a lock's database knows the name of its table, so the names are read on request. */
function Locks({ locks }: { locks: Lock[] }) {
  const { branch } = useProjectScope();
  const role = useSqlAccess(branch).data?.default_role;
  const [names, setNames] = useState<RelationNames>(new Map());
  const unnamed = locks.filter((lock) => lock.database && lock.relation_oid && !nameOf(lock, names));

  async function readNames() {
    const found = new Map(names);
    for (const database of new Set(unnamed.map((lock) => lock.database!))) {
      const oids = locks.filter((lock) => lock.database === database).map((lock) => Number(lock.relation_oid));
      const target = { projectId: branch.project_id, branchId: branch.id, database, role: role!, at: '' };
      const sql = `SELECT json_object_agg(o, o::regclass::text) FROM unnest('{${oids}}'::oid[]) o`;
      found.set(database, await queryJson(target, sql));
      setNames(new Map(found));
    }
  }
  return (
    <Card
      title={`Locks (${locks.length})`}
      actions={role && unnamed.length > 0 && <ActionButton action={readNames}>Show the table names</ActionButton>}
    >
      <LockList locks={locks} names={names} />
    </Card>
  );
}

function LockList({ locks, names }: { locks: Lock[]; names: RelationNames }) {
  if (locks.length === 0) return <Empty icon={LockOpen} title="No session holds a lock" />;
  return (
    <List
      items={locks.toSorted((a, b) => Number(a.granted) - Number(b.granted)).slice(0, ROWS_MAX)}
      columns={[
        { title: 'Process', cell: ({ pid }) => <code>{pid}</code> },
        {
          title: 'State',
          cell: ({ granted }) => <Tag tone={granted ? 'neutral' : 'bad'}>{granted ? 'Held' : 'Waiting'}</Tag>,
        },
        { title: 'Mode', cell: ({ mode }) => mode },
        {
          title: 'Object',
          cell: (lock) => (
            <>
              {lock.type} <code>{nameOf(lock, names) ?? lock.relation_oid}</code>
            </>
          ),
        },
        { title: 'Database', cell: ({ database }) => database },
      ]}
    />
  );
}
