// The operator's page: nodes, daemons, redundancy, recovery point and operations of the whole cluster.

import { ShieldCheck } from 'lucide-react';
import { Link } from 'wouter';
import { REFRESH_MS, useApi } from '../../api/queries';
import type { Operation, Project } from '../../api/types';
import { capitalize, formatCount, formatDuration, plural } from '../../ui/format';
import { Card, List, Page, Stats, Status } from '../../ui/layout';
import { Empty, Loaded } from '../../ui/states';
import { OperationList } from '../project/operations';

interface Finding {
  project_id: string;
  branch_id: string;
  id: string;
  severity: 'problem' | 'warning';
  is_critical: boolean;
  message: string;
  effect: string;
  runbook: string;
}

interface ClusterNode {
  name: string;
  address: string;
  zone: string;
  health: 'up' | 'down' | 'unknown';
  is_draining: boolean;
  is_leader: boolean;
  release: string;
  timelines: number;
  tenants: number;
  endpoints: number;
}

interface Cluster {
  id: string;
  version: string;
  nodes: ClusterNode[];
  findings: Finding[];
  daemons: { name: string; is_up: boolean; address: string }[];
  redundancy: { copies: number; disks: number; branches: number };
  recovery_point: { has_object_store: boolean; wal_lag_seconds: number | null; state_lag_seconds: number | null };
  operations: Operation[];
}

const formatLag = (seconds: number | null) =>
  seconds === null ? 'Unknown' : seconds === 0 ? 'Up to date' : `${formatDuration(seconds * 1000)} behind`;

export default function ClusterScreen() {
  const query = useApi<Cluster>('cluster', { refetchInterval: REFRESH_MS });
  return (
    <Page
      title="Cluster"
      description={
        query.data && (
          <>
            Helium {query.data.version} · <code>{query.data.id}</code>
          </>
        )
      }
    >
      <Loaded query={query}>{(cluster) => <Report {...cluster} />}</Loaded>
    </Page>
  );
}

function Nodes({ nodes }: { nodes: ClusterNode[] }) {
  return (
    <Card title="Nodes">
      <List
        items={nodes}
        columns={[
          { title: 'Name', cell: ({ name }) => <span className="strong">{name}</span> },
          {
            title: 'State',
            cell: ({ health, is_leader, is_draining }) => (
              <Status tone={health === 'down' ? 'bad' : health === 'up' && !is_draining ? 'good' : 'warn'}>
                {capitalize([health, is_leader && 'leader', is_draining && 'draining'].filter(Boolean).join(', '))}
              </Status>
            ),
          },
          { title: 'Zone', cell: ({ zone }) => zone },
          { title: 'Address', cell: ({ address }) => <code>{address}</code> },
          { title: 'Release', cell: ({ release }) => release || 'Unknown' },
          { title: 'Branches', cell: ({ timelines }) => formatCount(timelines) },
          { title: 'Projects', cell: ({ tenants }) => formatCount(tenants) },
          { title: 'Running endpoints', cell: ({ endpoints }) => formatCount(endpoints) },
        ]}
      />
    </Card>
  );
}

function Findings({ findings }: { findings: Finding[] }) {
  return (
    <Card title="Findings">
      {findings.length === 0 ? (
        <Empty icon={ShieldCheck} title="No findings">
          Nodes, storage, endpoints and the backup have passed their checks.
        </Empty>
      ) : (
        <List
          items={findings}
          columns={[
            {
              title: 'Severity',
              cell: ({ severity, is_critical }) => (
                <Status tone={severity === 'problem' ? 'bad' : 'warn'}>
                  {is_critical ? 'Critical' : capitalize(severity)}
                </Status>
              ),
            },
            {
              title: 'Finding',
              cell: ({ message, project_id, branch_id }) =>
                project_id ? (
                  <Link href={`/projects/${project_id}${branch_id && `?branch=${branch_id}`}`}>
                    {capitalize(message)}
                  </Link>
                ) : (
                  capitalize(message)
                ),
            },
            { title: 'Effect', cell: ({ effect }) => effect },
            { title: 'Runbook entry', cell: ({ runbook }) => <code>{runbook.replace('docs/', '')}</code> },
          ]}
        />
      )}
    </Card>
  );
}

function Report({ nodes, findings, daemons, redundancy, recovery_point: recovery, operations }: Cluster) {
  const projects = useApi<{ projects: Project[] }>('projects?limit=400').data?.projects;
  const projectName = (id: string) => projects?.find((project) => project.id === id)?.name ?? id;
  const down = daemons.filter((daemon) => !daemon.is_up);
  return (
    <>
      <Findings findings={findings} />
      <Stats
        items={[
          { label: 'Daemons', value: `${daemons.length - down.length} of ${daemons.length} up` },
          {
            label: 'Redundancy',
            value: `${plural(redundancy.copies, 'copy', 'copies')} on ${plural(redundancy.disks, 'disk', 'disks')}`,
            note: `of the WAL, for ${plural(redundancy.branches, 'branch', 'branches')}`,
          },
          {
            label: 'Recovery point of the data',
            value: recovery.has_object_store ? formatLag(recovery.wal_lag_seconds) : 'None',
            note: 'WAL in the object store',
          },
          {
            label: 'Recovery point of the settings',
            value: recovery.has_object_store ? formatLag(recovery.state_lag_seconds) : 'None',
            note: 'Projects, branches and users',
          },
        ]}
      />
      {nodes.length > 0 && <Nodes nodes={nodes} />}

      <Card title="Daemons">
        <List
          items={daemons}
          columns={[
            { title: 'Name', cell: ({ name }) => <span className="strong">{name}</span> },
            {
              title: 'State',
              cell: ({ is_up }) => <Status tone={is_up ? 'good' : 'bad'}>{is_up ? 'Up' : 'Down'}</Status>,
            },
            { title: 'Address', cell: ({ address }) => <code>{address}</code> },
          ]}
        />
      </Card>

      <Card title="Operations">
        <OperationList operations={operations} subjectOf={(operation) => projectName(operation.project_id)} />
      </Card>
    </>
  );
}
