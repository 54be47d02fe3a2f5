import { SegmentedControl } from '@mantine/core';
import { keepPreviousData } from '@tanstack/react-query';
import { REFRESH_MS, endpointPath, useApi } from '../../api/queries';
import type { Endpoint } from '../../api/types';
import { formatBytes, formatCompact, formatCores, formatPercent } from '../../ui/format';
import { Loaded } from '../../ui/states';
import { useChoice } from '../../ui/url';
import { Chart, type ChartDefinition, type Metrics } from './chart';

const PERIODS = [
  { value: '15m', label: '15 min', seconds: 900 },
  { value: '1h', label: '1 h', seconds: 3600 },
  { value: '6h', label: '6 h', seconds: 6 * 3600 },
  { value: '24h', label: '24 h', seconds: 24 * 3600 },
  { value: '7d', label: '7 days', seconds: 7 * 24 * 3600 },
  { value: '14d', label: '14 days', seconds: 14 * 24 * 3600 },
];
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, exponent) => 2 ** exponent);

const CHARTS: ChartDefinition[] = [
  { title: 'Processor time', format: formatCores, series: { cpu_cores: 'Cores' } },
  { title: 'Memory', format: formatBytes, steps: POWERS_OF_TWO, series: { memory_bytes: 'Used' } },
  {
    title: 'Storage',
    format: formatBytes,
    steps: POWERS_OF_TWO,
    series: { logical_bytes: 'Size of the databases', physical_bytes: 'Stored' },
  },
  { title: 'Connections', format: formatCompact, series: { connections: 'Open', active_connections: 'Active' } },
  {
    title: 'Transactions per second',
    format: formatCompact,
    series: { commits_per_second: 'Commits', rollbacks_per_second: 'Rollbacks' },
  },
  {
    title: 'Cache hit ratio',
    format: formatPercent,
    max: 1,
    series: { buffer_hit_ratio: 'Shared buffers', cache_hit_ratio: 'Local cache' },
  },
  { title: 'Rows written per second', format: formatCompact, series: { rows_written_per_second: 'Rows' } },
  { title: 'Lag', format: formatBytes, steps: POWERS_OF_TWO, series: { lag_bytes: 'WAL' } },
];

export function Charts({ endpoint }: { endpoint: Endpoint }) {
  const [period, setPeriod] = useChoice(
    'period',
    PERIODS.map(({ value }) => value),
  );
  const { seconds } = PERIODS.find(({ value }) => value === period)!;
  const query = useApi<Metrics>(`${endpointPath(endpoint)}/metrics?since=${period}`, {
    refetchInterval: REFRESH_MS,
    placeholderData: keepPreviousData,
  });
  return (
    <>
      <div className="row">
        <span className="grow dim">
          In a gap, the endpoint was suspended or could not be measured. This page does not keep it awake.
        </span>
        <SegmentedControl size="xs" aria-label="Period" data={PERIODS} value={period} onChange={setPeriod} />
      </div>
      <Loaded query={query}>
        {(metrics) => (
          <div className="columns">
            {CHARTS.map((chart) => (
              <Chart key={chart.title} definition={chart} metrics={metrics} seconds={seconds} />
            ))}
          </div>
        )}
      </Loaded>
    </>
  );
}
