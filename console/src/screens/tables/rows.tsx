// The rows of a table, with filters, pages and pending edits.

import { Button } from '@mantine/core';
import { keepPreviousData, useQuery } from '@tanstack/react-query';
import {
  ChevronLeft,
  ChevronRight,
  History,
  Pencil,
  Plus,
  RefreshCw,
  Rows3,
  SquareTerminal,
  Trash2,
  Undo2,
  X,
} from 'lucide-react';
import { useMemo, useState } from 'react';
import { Link } from 'wouter';
import type { Table } from '../../postgres/catalog';
import { type Target, withSession } from '../../postgres/sessions';
import { branchUrl, useProjectScope } from '../../shell/scope';
import { confirmLoss, openDialog } from '../../ui/dialogs';
import { formatCount, plural } from '../../ui/format';
import { Grid, type GridRow } from '../../ui/grid';
import { IconButton } from '../../ui/layout';
import { Empty, Loaded } from '../../ui/states';
import { setParameters, useParameters } from '../../ui/url';
import { ReviewDialog, RowDialog } from './edit_dialogs';
import { Filters } from './filters';
import { usePendingEdits } from './pending_edits';
import { type Edit, cellValue, editStatements, parseFilters, selectSql } from './table_sql';

const PAGE_ROWS = 200;
// A view can call a function that writes, and a link is enough to open a view.
const READ_ONLY = { transaction_read_only: 'on' };

export function TableRows({
  target,
  table,
  isReadOnly,
  editsKey,
}: {
  target: Target;
  table: Table;
  isReadOnly: boolean;
  editsKey: string;
}) {
  const { branch } = useProjectScope();
  const parameters = useParameters();
  const filters = parseFilters(parameters.filters, table);
  const sort = table.columns.some(({ name }) => name === parameters.sort)
    ? { column: parameters.sort!, descending: parameters.order === 'desc' }
    : undefined;
  const page = Math.max(0, Number.parseInt(parameters.page ?? '1') - 1 || 0);
  const offset = page * PAGE_ROWS;
  const sql = selectSql(table, filters, sort);
  const query = useQuery({
    queryKey: ['sql', target, sql, page],
    // The additional row shows whether there is a next page.
    queryFn: () =>
      withSession(target, (connection) =>
        connection.query(`${sql} LIMIT ${PAGE_ROWS + 1} OFFSET ${offset}`, READ_ONLY),
      ),
    placeholderData: keepPreviousData,
  });

  const canInsert = !isReadOnly && (table.kind === 'r' || table.kind === 'p');
  const hasKey = table.columns.some((column) => column.isKey);
  const canEdit = canInsert && hasKey;
  const { edits, setEdit, clearEdits } = usePendingEdits(editsKey);
  const [selectedIds, setSelectedIds] = useState<string[]>([]);
  const columns = useMemo(
    () => table.columns.map((column) => ({ ...column, editable: canEdit && !column.generated })),
    [canEdit],
  );

  const rows = useMemo(() => {
    const added = [...edits]
      .filter(([, edit]) => !edit.original)
      .map(([id, edit]): GridRow => ({ id, values: edit.values!, state: 'added' }));
    const stored = (query.data?.rows ?? []).slice(0, PAGE_ROWS).map((original, index): GridRow => {
      const id = hasKey ? JSON.stringify(original.filter((_, column) => table.columns[column]!.isKey)) : String(index);
      const edit = edits.get(id);
      return {
        id,
        number: offset + index + 1,
        original: edit?.original ?? original,
        values: edit?.values ?? original,
        state: edit && !edit.values ? 'deleted' : undefined,
      };
    });
    return [...added, ...stored];
  }, [query.data, edits]);

  const selected = rows.filter((row) => selectedIds.includes(row.id));
  const statements = editStatements(table, [...edits.values()]);
  const shown = Math.min(query.data?.rows.length ?? 0, PAGE_ROWS);
  const editRow = (row: GridRow, values: Edit['values']) =>
    setEdit(row.id, values || row.original ? { original: row.original, values } : undefined);
  const openRow = (row: GridRow) =>
    openDialog(<RowDialog table={table} row={row} onSubmit={(values) => editRow(row, values)} />);
  const goToPage = (next: number) => setParameters({ page: next > 0 ? String(next + 1) : '' });

  async function afterCommit() {
    clearEdits();
    await query.refetch();
  }

  const discard = () =>
    confirmLoss({
      title: 'Discard the changes?',
      loss: `${plural(statements.length, 'unsaved change')} to ${table.name} will be lost. The table stays as it is.`,
      submit: 'Discard',
      action: clearEdits,
    });

  return (
    <>
      <div className="toolbar">
        <Filters table={table} filters={filters} />
        {sort && (
          <span className="filter">
            <code className="truncate">
              Sorted by {sort.column}
              {sort.descending && ', descending'}
            </code>
            <IconButton
              icon={X}
              label="Remove the sorting"
              onClick={() => setParameters({ sort: '', order: '', page: '' })}
            />
          </span>
        )}
        <div className="grow" />
        {selected.some((row) => edits.has(row.id)) && (
          <Button leftSection={<Undo2 />} onClick={() => selected.forEach((row) => setEdit(row.id, undefined))}>
            Undo
          </Button>
        )}
        {selected.length === 1 && selected[0]!.original && (
          <Button
            leftSection={<History />}
            onClick={() => setParameters({ view: 'history', row: selected[0]!.id, versions: '' })}
          >
            Row history
          </Button>
        )}
        {canEdit && selected.length === 1 && (
          <Button leftSection={<Pencil />} onClick={() => openRow(selected[0]!)}>
            Edit
          </Button>
        )}
        {canEdit && selected.length > 0 && (
          <Button
            color="red"
            leftSection={<Trash2 />}
            onClick={() => selected.forEach((row) => editRow(row, undefined))}
          >
            Delete {plural(selected.length, 'row')}
          </Button>
        )}
        <IconButton icon={RefreshCw} label="Reload the rows" onClick={() => query.refetch()} />
        <Button
          variant="subtle"
          leftSection={<SquareTerminal />}
          component={Link}
          href={branchUrl(branch, 'sql', { database: target.database, role: target.role, at: target.at, sql })}
        >
          Open as SQL
        </Button>
        {canInsert && (
          <Button
            leftSection={<Plus />}
            onClick={() => openRow({ id: `new ${Math.random()}`, values: table.columns.map(() => undefined) })}
          >
            Add a row
          </Button>
        )}
      </div>
      <div className="fill">
        <Loaded query={query}>
          {() =>
            rows.length === 0 ? (
              <Empty
                icon={Rows3}
                title={
                  filters.length > 0
                    ? 'No row matches the filters'
                    : page > 0
                      ? 'This page has no rows'
                      : 'This table is empty'
                }
              />
            ) : (
              <Grid
                columns={columns}
                rows={rows}
                sort={sort}
                onSort={(next) =>
                  setParameters({ sort: next?.column, order: next?.descending ? 'desc' : '', page: '' })
                }
                onSelect={hasKey ? setSelectedIds : undefined}
                onEdit={(row, column, value) =>
                  editRow(row, row.values.with(column, cellValue(table.columns[column]!, value)))
                }
              />
            )
          }
        </Loaded>
      </div>
      {statements.length > 0 && (
        <div className="row pending-edits">
          <span className="grow strong" role="status">
            {plural(statements.length, 'unsaved change')}
          </span>
          <Button onClick={discard}>Discard</Button>
          <Button
            variant="filled"
            onClick={() =>
              openDialog(<ReviewDialog target={target} statements={statements} afterCommit={afterCommit} />)
            }
          >
            Review the SQL
          </Button>
        </div>
      )}
      <div className="statusbar">
        {shown > 0 && (
          <span>
            Rows {formatCount(offset + 1)} to {formatCount(offset + shown)}
            {filters.length === 0 &&
              table.rowEstimate > PAGE_ROWS &&
              ` of about ${formatCount(Math.round(table.rowEstimate))}`}
          </span>
        )}
        <IconButton icon={ChevronLeft} label="Previous page" disabled={page === 0} onClick={() => goToPage(page - 1)} />
        <IconButton
          icon={ChevronRight}
          label="Next page"
          disabled={(query.data?.rows.length ?? 0) <= PAGE_ROWS}
          onClick={() => goToPage(page + 1)}
        />
        {query.isFetching && <span>Loading…</span>}
        <div className="grow" />
        {canInsert &&
          (canEdit
            ? 'Double-click a cell to edit it.'
            : 'Rows cannot be edited here, because the table has no primary key.')}
      </div>
    </>
  );
}
