import { type MergeRequest, type Values, valueOf } from '../../api/changes';
import { withQuery } from '../../api/client';
import { useApi } from '../../api/queries';
import { quoteTable } from '../../postgres/quote';
import { useProjectScope } from '../../shell/scope';
import { List, Note } from '../../ui/layout';
import { Pager, type Pages } from '../../ui/pager';
import { Loaded } from '../../ui/states';
import { ValueChange } from '../diff/values';
import { describeKey, requestPath } from './requests';

interface EqualChange {
  schema: string;
  table: string;
  kind: 'both_updated' | 'both_inserted' | 'both_deleted';
  key: Values;
  equal_columns: string[];
  base: Values | null;
  source: Values | null;
}

function describe({ kind, equal_columns, base, source }: EqualChange) {
  if (kind !== 'both_updated') return kind === 'both_inserted' ? 'Inserted' : 'Deleted';
  return equal_columns.map((column) => (
    <div key={column} className="mono value-change">
      {column}: <ValueChange column={column} from={valueOf(base, column)} to={valueOf(source, column)} />
    </div>
  ));
}

export function EqualChanges({ request, pages }: { request: MergeRequest; pages: Pages }) {
  const path = withQuery(`${requestPath(useProjectScope().project.id, request.id)}/equal_changes`, {
    limit: 100,
    cursor: pages.cursors.at(-1),
  });
  const query = useApi<{ equal_changes: EqualChange[]; pagination?: { next?: string } }>(path, {
    queryKey: ['api', path, request.updated_at],
  });
  return (
    <>
      <div className="review-note">
        <Note>Both sides made these changes. Each counts once, so two equal increments of a counter become one.</Note>
      </div>
      <div className="fill">
        <Loaded query={query}>
          {({ equal_changes }) => (
            <List
              items={equal_changes}
              columns={[
                { title: 'Table', cell: ({ schema, table }) => <code>{quoteTable({ schema, name: table })}</code> },
                { title: 'Row', cell: ({ key }) => <code>{describeKey(key)}</code> },
                { title: 'Change', cell: describe },
              ]}
            />
          )}
        </Loaded>
      </div>
      <Pager {...pages} next={query.data?.pagination?.next} />
    </>
  );
}
