import { REFRESH_MS, useApi } from '../../api/queries';
import type { ProjectShards } from '../../api/types';
import { useProjectScope } from '../../shell/scope';
import { capitalize, formatBytes } from '../../ui/format';
import { Card, List, Meter, Status, type Tone } from '../../ui/layout';
import { ProgressLine } from '../../ui/progress';

const SPLIT_REFRESH_MS = 2000;

const TONES: Record<ProjectShards['shards'][number]['state'], Tone> = {
  serving: 'good',
  copying: 'info',
  copied: 'info',
  moving: 'info',
  delayed: 'warn',
  unavailable: 'bad',
  unknown: 'neutral',
};

function splitProgress({ shards, split_phase, former_count }: ProjectShards) {
  const total = shards.length - former_count;
  if (split_phase === 'switching') return { message: 'the endpoints switch to the new shards', done: total, total };
  const done = shards.filter(({ state }) => state === 'copied').length;
  return { message: 'the new shards copy their data', done, total };
}

/** Renders nothing for a project with one shard. */
export function Shards() {
  const { project } = useProjectScope();
  const { data } = useApi<ProjectShards>(`projects/${project.id}/shards`, {
    refetchInterval: ({ state }) => ((state.data?.split_phase ?? 'none') === 'none' ? REFRESH_MS : SPLIT_REFRESH_MS),
  });
  if (!data || data.shards.length === 1) return null;
  const largest = Math.max(1, ...data.shards.map((shard) => shard.physical_bytes ?? 0));
  return (
    <Card title="Shards" description="Each shard stores a part of every table, and queries read from all of them.">
      {data.split_phase !== 'none' && (
        <ProgressLine
          title={`Splitting into ${data.shards.length} shards`}
          progress={{ phase: data.split_phase, ...splitProgress(data) }}
        />
      )}
      <List
        items={data.shards}
        itemKey={(shard) => String(shard.number)}
        columns={[
          { title: 'Shard', cell: (shard) => <span className="strong">{shard.number}</span> },
          { title: 'Status', cell: ({ state }) => <Status tone={TONES[state]}>{capitalize(state)}</Status> },
          { title: 'Lag', right: true, cell: (shard) => formatBytes(shard.lag_bytes) },
          { title: 'Left to split', right: true, cell: (shard) => formatBytes(shard.unfiltered_bytes) },
          { title: 'Stored', right: true, cell: (shard) => formatBytes(shard.physical_bytes) },
          {
            title: 'Compared with the largest',
            hideTitle: true,
            cell: (shard) => (
              <div className="row" style={{ minWidth: 160 }}>
                <Meter ratio={(shard.physical_bytes ?? 0) / largest} />
              </div>
            ),
          },
        ]}
      />
    </Card>
  );
}
