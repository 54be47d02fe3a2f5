import { usePages } from '../../api/queries';
import { useProjectScope } from '../../shell/scope';
import { capitalize, formatBytes } from '../../ui/format';
import { Card, List, Meter, Tag } from '../../ui/layout';
import { LoadMore, Loaded } from '../../ui/states';

interface BranchStorage {
  branch_id: string;
  name: string;
  kind: 'branch' | 'snapshot' | 'deleted';
  logical_bytes: number | null;
  physical_bytes: number | null;
  history_bytes: number | null;
  is_archived: boolean;
}

export function Storage() {
  const { project } = useProjectScope();
  const query = usePages<{ branches: BranchStorage[] }>(`projects/${project.id}/storage`, { limit: 20 });
  const branches = query.data?.pages.flatMap((page) => page.branches) ?? [];
  const largest = Math.max(1, ...branches.map((branch) => branch.physical_bytes ?? 0));
  return (
    <Card
      title="Storage by branch"
      description="A branch stores only its own changes, and shares all other data with its parent."
    >
      <Loaded query={query}>
        {() => (
          <List
            items={branches}
            itemKey={(branch) => branch.branch_id}
            columns={[
              {
                title: 'Branch',
                cell: ({ name, kind, is_archived }) => (
                  <div className="row">
                    <span className="strong truncate">{name}</span>
                    {kind !== 'branch' && <Tag>{capitalize(kind)}</Tag>}
                    {is_archived && <Tag>Archived</Tag>}
                  </div>
                ),
              },
              { title: 'Size of the databases', right: true, cell: (branch) => formatBytes(branch.logical_bytes) },
              { title: 'History', right: true, cell: (branch) => formatBytes(branch.history_bytes) },
              { title: 'Stored', right: true, cell: (branch) => formatBytes(branch.physical_bytes) },
              {
                title: 'Compared with the largest',
                hideTitle: true,
                cell: (branch) => (
                  <div className="row" style={{ minWidth: 160 }}>
                    <Meter ratio={(branch.physical_bytes ?? 0) / largest} />
                  </div>
                ),
              },
            ]}
          />
        )}
      </Loaded>
      <LoadMore query={query} />
    </Card>
  );
}
