import { Checkbox } from '@mantine/core';
import { useState } from 'react';
import { type ChangedRow, type DiffTable, valueOf } from '../../api/changes';
import { withQuery } from '../../api/client';
import { useApi } from '../../api/queries';
import { formatCount } from '../../ui/format';
import { Pager, type Pages } from '../../ui/pager';
import { Loaded } from '../../ui/states';
import { ChangeTag, ColumnHeader, Value, ValueChange } from './values';

const PAGE_ROWS = 100;

/** One page of the changed rows of a table. `path` is that of the diff. */
export function ChangedRows({ path, table, pages }: { path: string; table: DiffTable; pages: Pages }) {
  const query = useApi<{ rows: ChangedRow[]; pagination?: { next?: string } }>(
    withQuery(`${path}/rows`, { table: table.id, limit: PAGE_ROWS, cursor: pages.cursors.at(-1) }),
    { staleTime: Infinity, gcTime: 30_000 },
  );
  const [onlyChanged, setOnlyChanged] = useState(false);

  function content({ rows }: { rows: ChangedRow[] }) {
    const changed = new Set(rows.flatMap((row) => (row.change === 'changed' ? row.changed_columns : [])));
    const columns = table.columns.filter(({ name }) => !onlyChanged || changed.has(name) || table.key.includes(name));
    return (
      <div className="scroll" tabIndex={0}>
        <table className="values" aria-label={`Changed rows of ${table.name}`}>
          <thead>
            <tr>
              <th>Change</th>
              {columns.map((column) => (
                <ColumnHeader key={column.name} {...column} isKey={table.key.includes(column.name)} />
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.map((row, index) => (
              <tr key={index} data-change={row.change}>
                <td className="label">
                  <ChangeTag change={row.change} /> {row.count > 1 && `× ${formatCount(row.count)}`}
                </td>
                {columns.map(({ name }) => (
                  <Cell key={name} row={row} column={name} />
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    );
  }

  return (
    <>
      <div className="fill">
        <Loaded query={query}>{content}</Loaded>
      </div>
      <Pager {...pages} next={query.data?.pagination?.next}>
        <span className="grow truncate">
          {table.rows_added > 0 && `${formatCount(table.rows_added)} added. `}
          {table.rows_changed > 0 && `${formatCount(table.rows_changed)} changed. `}
          {table.rows_removed > 0 && `${formatCount(table.rows_removed)} removed. `}
          {table.key.length === 0 && 'The table has no key, so a changed row appears as removed and added.'}
        </span>
        {table.rows_changed > 0 && (
          <Checkbox
            size="xs"
            label="Only changed columns"
            checked={onlyChanged}
            onChange={(event) => setOnlyChanged(event.target.checked)}
          />
        )}
      </Pager>
    </>
  );
}

function Cell({ row, column }: { row: ChangedRow; column: string }) {
  const shared = { column, isTruncated: row.truncated_columns?.includes(column) };
  return row.change === 'changed' && row.changed_columns.includes(column) ? (
    <td className="cell-changed">
      <ValueChange {...shared} from={valueOf(row.old, column)} to={valueOf(row.new, column)} />
    </td>
  ) : (
    <td>
      <Value {...shared} value={valueOf(row.new ?? row.old, column)} />
    </td>
  );
}
