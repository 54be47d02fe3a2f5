import { type MergeRequest, type Values, valueOf } from '../../api/changes';
import { withQuery } from '../../api/client';
import { useApi } from '../../api/queries';
import { quoteTable } from '../../postgres/quote';
import { useProjectScope } from '../../shell/scope';
import { List, Note } from '../../ui/layout';
import { Pager, type Pages } from '../../ui/pager';
import { Loaded } from '../../ui/states';
import { Value } from '../diff/values';
import { describeKey, requestPath, sideNames } from './requests';

interface EqualChange {
  schema: string;
  table: string;
  kind: 'both_updated' | 'both_inserted' | 'both_deleted';
  key: Values;
  equal_columns: string[];
  base: Values | null;
  source: Values | null;
  target: Values | null;
}

function describe(request: MergeRequest, change: EqualChange) {
  if (change.kind === 'both_deleted') return 'Both sides deleted it.';
  if (change.equal_columns.length === 0) return 'Both sides inserted it.';
  const names = sideNames(request);
  return change.equal_columns.map((column) => {
    const value = (side: 'source' | 'target') => (
      <code>
        <Value column={column} value={valueOf(change[side], column)} />
      </code>
    );
    return (
      <div key={column}>
        A rule decided <code>{column}</code>, which is {value('target')} in {names.target} and {value('source')} in{' '}
        {names.source}.
      </div>
    );
  });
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
        <Note>
          Both sides changed these rows, and they need no choice. A merge rule decided them, both sides deleted them, or
          both inserted a row that has only key columns.
        </Note>
      </div>
      <div className="fill">
        <Loaded query={query}>
          {({ equal_changes }) => (
            <List
              items={equal_changes}
              columns={[
                { title: 'Table', cell: ({ schema, table }) => <code>{quoteTable({ schema, name: table })}</code> },
                { title: 'Row', cell: ({ key }) => <code>{describeKey(key)}</code> },
                { title: 'Reason', cell: (change) => describe(request, change) },
              ]}
            />
          )}
        </Loaded>
      </div>
      <Pager {...pages} next={query.data?.pagination?.next} />
    </>
  );
}
