import { Button } from '@mantine/core';
import { SquareTerminal } from 'lucide-react';
import { Link } from 'wouter';
import { branchPath, useApi, useEndpoints } from '../../api/queries';
import type { Branch } from '../../api/types';
import { branchUrl, useProjectScope } from '../../shell/scope';
import { formatBytes, formatCount, formatDuration, formatRelative } from '../../ui/format';
import { Card, Page, Stats } from '../../ui/layout';
import { Loaded } from '../../ui/states';
import { Connect } from './connect';
import { EndpointList } from './endpoints';
import { Shards } from './shards';
import { Storage } from './storage';

export default function OverviewScreen() {
  const { project, branch, branches, isMember } = useProjectScope();
  const endpoints = useEndpoints(project.id);
  const size = useApi<{ branch: Branch }>(branchPath(branch)).data?.branch.logical_size;
  const running = endpoints.data?.endpoints.filter((endpoint) => endpoint.current_state === 'active').length;
  return (
    <Page
      title={project.name}
      description={`PostgreSQL ${project.pg_version} · Created ${formatRelative(project.created_at)}`}
      actions={
        isMember && (
          <Button variant="filled" leftSection={<SquareTerminal />} component={Link} href={branchUrl(branch, 'sql')}>
            Open the SQL editor
          </Button>
        )
      }
    >
      <Stats
        items={[
          { label: 'Size of this branch', value: formatBytes(size) },
          { label: 'Branches', value: formatCount(branches.length) },
          {
            label: 'Running endpoints',
            value: endpoints.data ? `${running} of ${formatCount(endpoints.data.endpoints.length)}` : '–',
          },
          {
            label: 'Running time this month',
            value: project.active_time_seconds ? formatDuration(project.active_time_seconds * 1000) : '0 s',
          },
          {
            label: 'Restore window',
            value: project.history_retention_seconds
              ? formatDuration(project.history_retention_seconds * 1000)
              : 'None',
          },
        ]}
      />
      {isMember && (
        <Card title={`Connect to ${branch.name}`}>
          <div style={{ padding: '4px 16px 12px' }}>
            <Connect />
          </div>
        </Card>
      )}
      {!branch.has_source && (
        <Card
          title={`Endpoints of ${branch.name}`}
          actions={
            <Button variant="subtle" component={Link} href={branchUrl(branch, 'endpoints')}>
              All endpoints
            </Button>
          }
        >
          <Loaded query={endpoints}>
            {(data) => (
              <EndpointList endpoints={data.endpoints.filter((endpoint) => endpoint.branch_id === branch.id)} />
            )}
          </Loaded>
        </Card>
      )}
      <Storage />
      <Shards />
    </Page>
  );
}
