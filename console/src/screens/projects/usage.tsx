// Lists what each project of the organization uses.

import { SegmentedControl } from '@mantine/core';
import { Link } from 'wouter';
import { usePages } from '../../api/queries';
import type { UsagePage } from '../../api/types';
import { useScope } from '../../shell/scope';
import { formatBytes, formatCores } from '../../ui/format';
import { Card, List, Page, Tag } from '../../ui/layout';
import { LoadMore, Loaded } from '../../ui/states';
import { useChoice } from '../../ui/url';

const ORDERS = [
  { value: 'compute', label: 'By compute units' },
  { value: 'cpu', label: 'By cores' },
  { value: 'memory', label: 'By memory' },
];

const formatHours = (seconds: number) => (seconds / 3600).toFixed(2);

export default function UsageScreen() {
  const { organization } = useScope();
  const [order, setOrder] = useChoice(
    'order',
    ORDERS.map(({ value }) => value),
  );
  const query = usePages<UsagePage>(`organizations/${organization!.id}/usage`, { sort_by: order });
  // A project can be on two pages, because the order changes with the usage.
  const projects = new Map(query.data?.pages.flatMap((page) => page.projects).map((each) => [each.project_id, each]));
  return (
    <Page
      title="Usage"
      actions={<SegmentedControl size="xs" aria-label="Order" data={ORDERS} value={order} onChange={setOrder} />}
    >
      <Card
        title="Usage by project"
        description="The hours count from the start of this month (UTC). The other columns show the current values."
      >
        <Loaded query={query}>
          {() => (
            <List
              items={[...projects.values()]}
              itemKey={(project) => project.project_id}
              columns={[
                {
                  title: 'Project',
                  cell: ({ project_id, name, is_deleted }) =>
                    is_deleted ? (
                      <div className="row">
                        {name} <Tag>Deleted</Tag>
                      </div>
                    ) : (
                      <Link className="strong" href={`/projects/${project_id}/monitoring`}>
                        {name}
                      </Link>
                    ),
                },
                { title: 'Running hours', right: true, cell: (project) => formatHours(project.active_seconds) },
                {
                  title: 'Compute unit hours',
                  right: true,
                  cell: (project) => formatHours(project.compute_unit_seconds),
                },
                { title: 'Cores', right: true, cell: (project) => formatCores(project.cpu_cores) },
                { title: 'Memory', right: true, cell: (project) => formatBytes(project.memory_bytes) },
                { title: 'Object store', right: true, cell: (project) => formatBytes(project.stored_bytes) },
              ]}
            />
          )}
        </Loaded>
        <LoadMore query={query} />
      </Card>
    </Page>
  );
}
