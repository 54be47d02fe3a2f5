import { Menu } from '@mantine/core';
import { Ban, LockOpen, Unplug, Users } from 'lucide-react';
import { queryClient } from '../../api/client';
import { endpointPath, useApi } from '../../api/queries';
import type { Endpoint } from '../../api/types';
import { withSession } from '../../postgres/sessions';
import { confirmLoss } from '../../ui/dialogs';
import { formatDuration } from '../../ui/format';
import { Card, List, MoreMenu, Status, Tag } from '../../ui/layout';
import { Empty, Loaded } from '../../ui/states';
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
        <Card title={`Locks (${locks.length})`}>
          <LockList locks={locks} />
        </Card>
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

function LockList({ locks }: { locks: Lock[] }) {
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
          cell: ({ type, relation_oid }) => (
            <>
              {type} <code className="dim">{relation_oid}</code>
            </>
          ),
        },
        { title: 'Database', cell: ({ database }) => database },
      ]}
    />
  );
}
