// The sizes, columns, indexes, constraints, triggers and policies of a table.

import { useQuery } from '@tanstack/react-query';
import { KeyRound } from 'lucide-react';
import type { Table } from '../../postgres/catalog';
import { quoteValue } from '../../postgres/quote';
import { type Target, queryJson } from '../../postgres/sessions';
import { formatBytes, formatCount } from '../../ui/format';
import { Card, CodeBlock, List, Stats, Tag } from '../../ui/layout';
import { Loaded } from '../../ui/states';

interface Details {
  tableBytes: number;
  indexBytes: number;
  view: string | null;
  indexes: { name: string; definition: string; bytes: number; scans: number; isValid: boolean }[] | null;
  rules: { kind: string; name: string; definition: string }[] | null;
}

const detailsSql = (table: Table) => `
WITH t AS (SELECT ${quoteValue(table.oid)}::oid AS oid),
  parts AS (SELECT oid FROM t UNION SELECT relid::oid FROM t, pg_partition_tree(t.oid))
SELECT json_build_object(
  'tableBytes', (SELECT sum(pg_table_size(oid)) FROM parts),
  'indexBytes', (SELECT sum(pg_indexes_size(oid)) FROM parts),
  'view', pg_get_viewdef(t.oid, true),
  'indexes', (SELECT json_agg(json_build_object(
      'name', c.relname, 'definition', pg_get_indexdef(c.oid, 0, true), 'bytes', pg_relation_size(c.oid),
      'scans', pg_stat_get_numscans(c.oid), 'isValid', i.indisvalid) ORDER BY c.relname)
    FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid WHERE i.indrelid = t.oid),
  'rules', (SELECT json_agg(r) FROM (
    SELECT 'Constraint' AS kind, conname::text AS name, pg_get_constraintdef(oid, true) AS definition
      FROM pg_constraint WHERE conrelid = t.oid AND contype <> 'n'
    UNION ALL SELECT 'Referenced by', conrelid::regclass::text, pg_get_constraintdef(oid, true)
      FROM pg_constraint WHERE confrelid = t.oid
    UNION ALL SELECT 'Trigger', tgname, pg_get_triggerdef(oid, true)
      FROM pg_trigger WHERE tgrelid = t.oid AND NOT tgisinternal
    UNION ALL SELECT 'Policy', polname, concat_ws(' ', 'USING ' || pg_get_expr(polqual, polrelid),
        'WITH CHECK ' || pg_get_expr(polwithcheck, polrelid))
      FROM pg_policy WHERE polrelid = t.oid) r))
FROM t`;

export function Structure({ target, table }: { target: Target; table: Table }) {
  const query = useQuery({
    queryKey: ['sql', target, 'structure', table.oid],
    queryFn: () => queryJson<Details>(target, detailsSql(table)),
  });
  return (
    <Loaded query={query}>
      {({ tableBytes, indexBytes, view, indexes, rules }) => (
        <div className="scroll" tabIndex={0}>
          <div className="stack padded">
            {table.kind !== 'v' && (
              <Stats
                items={[
                  {
                    label: 'Estimated rows',
                    value: table.rowEstimate < 0 ? 'Unknown' : formatCount(Math.round(table.rowEstimate)),
                  },
                  { label: 'Table size', value: formatBytes(tableBytes) },
                  { label: 'Index size', value: formatBytes(indexBytes) },
                  { label: 'Total size', value: formatBytes(tableBytes + indexBytes) },
                ]}
              />
            )}
            <Card title="Columns">
              <List
                items={table.columns}
                columns={[
                  {
                    title: 'Name',
                    cell: (column) => (
                      <div className="row">
                        <span className="strong">{column.name}</span>
                        {column.isKey && (
                          <Tag tone="warn">
                            <KeyRound />
                            Primary key
                          </Tag>
                        )}
                      </div>
                    ),
                  },
                  { title: 'Type', cell: (column) => <code>{column.type}</code> },
                  { title: 'Nullable', cell: (column) => (column.notNull ? 'No' : 'Yes') },
                  { title: 'Default', cell: (column) => <code>{column.default}</code> },
                  { title: 'Comment', cell: (column) => <span className="dim">{column.comment}</span> },
                ]}
              />
            </Card>
            {indexes && (
              <Card title="Indexes">
                <List
                  items={indexes}
                  columns={[
                    {
                      title: 'Name',
                      cell: (index) => (
                        <div className="row">
                          <span className="strong">{index.name}</span>
                          {index.definition.startsWith('CREATE UNIQUE') && <Tag>Unique</Tag>}
                          {!index.isValid && <Tag tone="bad">Invalid</Tag>}
                        </div>
                      ),
                    },
                    {
                      title: 'Definition',
                      cell: (index) => <code>{index.definition.replace(/^.*? USING /, '')}</code>,
                    },
                    { title: 'Scans', right: true, cell: (index) => formatCount(index.scans) },
                    { title: 'Size', right: true, cell: (index) => formatBytes(index.bytes) },
                  ]}
                />
              </Card>
            )}
            {rules && (
              <Card title="Constraints, triggers and policies">
                <List
                  items={rules}
                  columns={[
                    { title: 'Name', cell: (rule) => <span className="strong">{rule.name}</span> },
                    { title: 'Kind', cell: (rule) => <Tag>{rule.kind}</Tag> },
                    { title: 'Definition', cell: (rule) => <code>{rule.definition}</code> },
                  ]}
                />
              </Card>
            )}
            {view && (
              <Card title="Definition">
                <div className="padded">
                  <CodeBlock text={view} />
                </div>
              </Card>
            )}
          </div>
        </div>
      )}
    </Loaded>
  );
}
