import { Button, SegmentedControl } from '@mantine/core';
import { Gauge } from 'lucide-react';
import { Link } from 'wouter';
import { change } from '../../api/client';
import { REFRESH_MS, endpointPath, useApi } from '../../api/queries';
import type { Endpoint } from '../../api/types';
import { branchUrl, useProjectScope } from '../../shell/scope';
import { report } from '../../ui/dialogs';
import { formatCompact, formatDuration, formatPercent } from '../../ui/format';
import { Card, List, Meter } from '../../ui/layout';
import { Empty, Loaded } from '../../ui/states';
import { useChoice } from '../../ui/url';
import { Suspended } from './suspended';

interface SlowQuery {
  database: string;
  role: string;
  query: string | null;
  calls: number;
  total_ms: number;
  mean_ms: number;
  max_ms: number;
  rows: number;
  blocks_hit: number;
  blocks_read: number;
}
interface Response {
  state: 'ok' | 'asleep' | 'disabled';
  queries: SlowQuery[];
}

const ORDERS = [
  { value: 'total_ms', label: 'Total time' },
  { value: 'mean_ms', label: 'Mean time' },
  { value: 'calls', label: 'Calls' },
] as const;

export function SlowQueries({ endpoint }: { endpoint: Endpoint }) {
  const { branch, isAdmin } = useProjectScope();
  const path = `${endpointPath(endpoint)}/slow_queries`;
  const query = useApi<Response>(path, { refetchInterval: REFRESH_MS });
  const [order, setOrder] = useChoice(
    'order',
    ORDERS.map(({ value }) => value),
  );
  const enable = () => report(change('POST', `${path}/enable`));

  function content({ state, queries }: Response) {
    if (state === 'asleep')
      return <Suspended endpoint={endpoint}>Its statistics are saved, and appear here while it runs.</Suspended>;
    if (state === 'disabled')
      return (
        <Empty
          icon={Gauge}
          title="Statistics of queries are off"
          action={
            isAdmin && (
              <Button variant="filled" onClick={enable}>
                Turn them on
              </Button>
            )
          }
        >
          An admin can turn them on. The endpoint keeps running.
        </Empty>
      );
    if (queries.length === 0)
      return (
        <Empty icon={Gauge} title="No statements yet">
          They appear here after they have run.
        </Empty>
      );
    const total = queries.reduce((sum, each) => sum + each.total_ms, 0);
    return (
      <List
        items={queries.toSorted((a, b) => b[order] - a[order])}
        columns={[
          {
            title: 'Statement',
            cell: ({ query: sql, database, role }) => (
              <>
                <Link href={branchUrl(branch, 'sql', { database, sql: sql ?? '' })} title="Open in the SQL editor">
                  <code className="statement">{sql ?? 'Hidden'}</code>
                </Link>
                <span className="dim small">
                  {role} on {database}
                </span>
              </>
            ),
          },
          {
            title: 'Share of the time',
            cell: (each) => (
              <div className="row">
                <Meter ratio={each.total_ms / total} tone="accent" />
              </div>
            ),
          },
          { title: 'Total', right: true, cell: (each) => formatDuration(each.total_ms) },
          { title: 'Calls', right: true, cell: (each) => formatCompact(each.calls) },
          { title: 'Mean', right: true, cell: (each) => formatDuration(each.mean_ms) },
          { title: 'Slowest', right: true, cell: (each) => formatDuration(each.max_ms) },
          { title: 'Rows', right: true, cell: (each) => formatCompact(each.rows) },
          {
            title: 'Cache hits',
            right: true,
            cell: ({ blocks_hit: hit, blocks_read: read }) =>
              hit + read > 0 ? formatPercent(hit / (hit + read)) : '–',
          },
        ]}
      />
    );
  }

  return (
    <Card
      title="Statements that took the most time"
      actions={
        query.data?.state === 'ok' && (
          <SegmentedControl size="xs" aria-label="Order" data={[...ORDERS]} value={order} onChange={setOrder} />
        )
      }
    >
      <Loaded query={query}>{content}</Loaded>
    </Card>
  );
}
