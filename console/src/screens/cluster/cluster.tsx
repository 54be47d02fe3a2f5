// The operator's page: nodes, daemons, redundancy, recovery point and operations of the whole cluster.

import { ShieldCheck } from 'lucide-react';
import { Link } from 'wouter';
import { REFRESH_MS, useApi } from '../../api/queries';
import type { Operation, Project } from '../../api/types';
import { capitalize, formatCount, formatDuration, plural } from '../../ui/format';
import { Card, List, Note, Page, Stats, Status } from '../../ui/layout';
import { Empty, Loaded } from '../../ui/states';
import { OperationList } from '../project/operations';

interface Finding {
  project_id: string;
  branch_id: string;
  branch_name: string;
  wal_copies: number;
  is_problem: boolean;
  text: string;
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
  node_findings: { is_problem: boolean; text: string }[];
  daemons: { name: string; is_up: boolean; address: string }[];
  redundancy: { target_copies: number; branches: number; findings: Finding[] };
  recovery_point: { has_object_store: boolean; wal_lag_seconds: number | null; state_lag_seconds: number | null };
  operations: Operation[];
}

const FINDINGS_MAX = 100;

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

function Report({ nodes, node_findings, daemons, redundancy, recovery_point: recovery, operations }: Cluster) {
  const projects = useApi<{ projects: Project[] }>('projects?limit=400').data?.projects;
  const projectName = (id: string) => projects?.find((project) => project.id === id)?.name ?? id;
  const down = daemons.filter((daemon) => !daemon.is_up);
  const problems = new Set(
    redundancy.findings.filter((finding) => finding.is_problem).map((finding) => finding.branch_id),
  );
  return (
    <>
      {down.length > 0 && (
        <Note tone="bad">
          Not running: {down.map(({ name }) => name).join(', ')}. <code>helium status</code> on the server shows more.
        </Note>
      )}
      {node_findings.map(({ is_problem, text }) => (
        <Note key={text} tone={is_problem ? 'bad' : 'warn'}>
          {capitalize(text)}
        </Note>
      ))}
      {!recovery.has_object_store && (
        <Note tone="warn">This cluster has no object store, so its data exists only on its own disks.</Note>
      )}
      <Stats
        items={[
          { label: 'Daemons', value: `${daemons.length - down.length} of ${daemons.length} up` },
          {
            label: 'Redundancy',
            value: plural(redundancy.target_copies, 'copy', 'copies'),
            note:
              problems.size > 0
                ? `${plural(problems.size, 'branch has', 'branches have')} a problem`
                : `of the WAL, for ${plural(redundancy.branches, 'branch', 'branches')}`,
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
      <div className="columns">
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
        <Card title="Redundancy">
          {redundancy.findings.length === 0 ? (
            <Empty icon={ShieldCheck} title="No findings">
              No branch is short of copies of its WAL.
            </Empty>
          ) : (
            <List
              items={redundancy.findings.slice(0, FINDINGS_MAX)}
              columns={[
                {
                  title: 'Branch',
                  cell: (finding) => (
                    <Link className="strong" href={`/projects/${finding.project_id}?branch=${finding.branch_id}`}>
                      {projectName(finding.project_id)} / {finding.branch_name}
                    </Link>
                  ),
                },
                {
                  title: 'Copies',
                  cell: (finding) => (
                    <Status tone={finding.is_problem ? 'bad' : 'warn'}>{formatCount(finding.wal_copies)}</Status>
                  ),
                },
                { title: 'Finding', cell: ({ text }) => capitalize(text) },
              ]}
            />
          )}
        </Card>
      </div>
      <Card title="Operations">
        <OperationList operations={operations} subjectOf={(operation) => projectName(operation.project_id)} />
      </Card>
    </>
  );
}
