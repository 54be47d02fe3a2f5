// Shows rows of a database. AG Grid renders only the visible cells, and always as text.

import {
  CellStyleModule,
  ClientSideRowModelModule,
  type ColDef,
  ColumnApiModule,
  LargeTextEditorModule,
  RenderApiModule,
  RowSelectionModule,
  TextEditorModule,
  themeQuartz,
} from 'ag-grid-community';
import { AgGridReact } from 'ag-grid-react';
import { useEffect, useMemo, useRef } from 'react';
import type { Column, Row, Value } from '../postgres/protocol';
import { isNumeric, typeName } from '../postgres/types';
import { Dialog, openDialog } from './dialogs';
import { CodeBlock } from './layout';

export interface GridColumn extends Column {
  type?: string;
  editable?: boolean;
}

export interface GridRow {
  /** Identifies the row while the grid exists. */
  id: string;
  number?: number;
  /** An undefined value stands for the column's default. */
  values: (Value | undefined)[];
  state?: 'added' | 'deleted';
  /** The values before they were edited. */
  original?: Row;
}

export interface Sort {
  column: string;
  descending: boolean;
}

interface Props {
  columns: GridColumn[];
  rows: GridRow[];
  sort?: Sort;
  /** The grid does not sort. The caller must load the rows in the new order. */
  onSort?(sort: Sort | undefined): void;
  onEdit?(row: GridRow, column: number, value: string): void;
  onSelect?(ids: string[]): void;
  onScrollToEnd?(): void;
}

const CELL_CHARACTERS_MAX = 300;
const MODULES = [
  ClientSideRowModelModule,
  CellStyleModule,
  ColumnApiModule,
  RenderApiModule,
  RowSelectionModule,
  TextEditorModule,
  LargeTextEditorModule,
];
const SELECTION = { mode: 'multiRow' } as const;
const SELECTION_COLUMN = { width: 40, pinned: 'left' } as const;

const theme = themeQuartz.withParams({
  accentColor: 'var(--accent-fill)',
  backgroundColor: 'var(--surface)',
  foregroundColor: 'var(--text)',
  borderColor: 'var(--line)',
  browserColorScheme: 'inherit',
  headerBackgroundColor: 'var(--sunken)',
  rowHoverColor: 'var(--sunken)',
  fontFamily: 'var(--mono)',
  headerFontFamily: 'var(--sans)',
  fontSize: 12,
  dataFontSize: 12,
  headerFontSize: 12.5,
  headerFontWeight: 560,
  rowHeight: 29,
  headerHeight: 32,
  cellHorizontalPadding: 11,
  iconSize: 14,
  columnBorder: true,
  headerColumnBorder: true,
  headerColumnResizeHandleColor: 'transparent',
  wrapperBorder: false,
  wrapperBorderRadius: 0,
});

function Header({ displayName, type }: { displayName: string; type: string }) {
  return (
    <span className="truncate">
      {displayName}
      <span className="grid-type">{type}</span>
    </span>
  );
}

function defineColumn(column: GridColumn, index: number, { rows, sort, onSort }: Props): ColDef<GridRow> {
  const type = typeName(column.typeOid) || (column.type ?? '');
  const longest = Math.max(4, ...rows.slice(0, 100).map((row) => row.values[index]?.length ?? 0));
  return {
    colId: String(index),
    headerName: column.name,
    headerComponentParams: { innerHeaderComponent: Header, innerHeaderComponentParams: { type } },
    initialWidth: Math.min(420, Math.max(longest * 7.3 + 26, (column.name.length + type.length) * 7 + 52)),
    cellDataType: false,
    valueGetter: ({ data }) => data?.values[index],
    valueFormatter: ({ data }) => {
      const value = data?.values[index];
      return value === undefined ? 'DEFAULT' : (value?.slice(0, CELL_CHARACTERS_MAX).replaceAll('\n', '↵') ?? 'NULL');
    },
    cellClass: isNumeric(column.typeOid) ? 'cell-number' : undefined,
    cellClassRules: {
      'cell-null': ({ data }) => typeof data?.values[index] !== 'string',
      'cell-changed': ({ data }) =>
        !data?.state && data?.original !== undefined && data.original[index] !== data.values[index],
      'cell-added': ({ data }) => data?.state === 'added',
      'cell-deleted': ({ data }) => data?.state === 'deleted',
    },
    editable: ({ data }) => Boolean(column.editable) && data?.state !== 'deleted',
    // A single-line field would drop the line breaks of a value.
    cellEditorSelector: ({ value }) =>
      /[\r\n]|.{80}/.test(value ?? '')
        ? { component: 'agLargeTextCellEditor', popup: true, params: { maxLength: 2 ** 30 } }
        : { component: 'agTextCellEditor' },
    sortable: onSort !== undefined,
    comparator: () => 0,
    initialSort: sort?.column === column.name ? (sort.descending ? 'desc' : 'asc') : undefined,
  };
}

/** Give the element a new key when the columns change. */
export function Grid(props: Props) {
  const { columns, rows, sort, onSort, onEdit, onSelect, onScrollToEnd } = props;
  const definitions = useMemo(() => {
    const numbers: ColDef<GridRow> = {
      colId: 'number',
      headerName: '#',
      valueGetter: ({ data }) => data?.number,
      cellDataType: false,
      width: 66,
      pinned: 'left',
      sortable: false,
      resizable: false,
      cellClass: 'cell-index',
    };
    return [...(onSelect ? [] : [numbers]), ...columns.map((column, index) => defineColumn(column, index, props))];
  }, [columns]);

  // The header follows `sort` also when that changes through the URL.
  const grid = useRef<AgGridReact<GridRow>>(null);
  useEffect(() => {
    const colId = String(columns.findIndex(({ name }) => name === sort?.column));
    const state = sort ? [{ colId, sort: sort.descending ? ('desc' as const) : ('asc' as const) }] : [];
    if (onSort) grid.current?.api?.applyColumnState({ state, defaultState: { sort: null } });
  }, [sort?.column, sort?.descending]);

  function showValue(row: GridRow | undefined, columnId: string) {
    const column = columns[Number(columnId)];
    const value = row?.values[Number(columnId)];
    if (column && !column.editable && typeof value === 'string')
      void openDialog(
        <Dialog title={column.name} wide>
          <CodeBlock text={value} />
        </Dialog>,
      );
  }

  return (
    <div className="fill">
      <AgGridReact<GridRow>
        ref={grid}
        modules={MODULES}
        theme={theme}
        columnDefs={definitions}
        rowData={rows}
        getRowId={({ data }) => data.id}
        rowSelection={onSelect && SELECTION}
        selectionColumnDef={SELECTION_COLUMN}
        readOnlyEdit
        stopEditingWhenCellsLoseFocus
        suppressMultiSort
        suppressMovableColumns
        enableCellTextSelection
        ensureDomOrder
        animateRows={false}
        // The arrow keys move between cells. Tab leaves the grid, which would otherwise take thousands of presses.
        tabToNextCell={({ editing, nextCellPosition }) => (editing && nextCellPosition) || false}
        tabToNextHeader={() => false}
        onRowDataUpdated={({ api }) => onEdit && api.refreshCells({ force: true })}
        onSelectionChanged={({ api }) => onSelect?.(api.getSelectedRows().map((row) => row.id))}
        onCellEditRequest={({ data, column, oldValue, newValue }) =>
          (oldValue ?? '') !== (newValue ?? '') && onEdit?.(data, Number(column.getColId()), newValue ?? '')
        }
        onSortChanged={({ api, source }) => {
          if (source === 'api') return;
          const sorted = api.getColumnState().find((state) => state.sort);
          onSort?.(sorted && { column: columns[Number(sorted.colId)]!.name, descending: sorted.sort === 'desc' });
        }}
        onViewportChanged={({ lastRow }) => lastRow >= rows.length - 1 && onScrollToEnd?.()}
        onCellDoubleClicked={({ data, column }) => showValue(data, column.getColId())}
        onCellKeyDown={(cell) => {
          const key = cell.event as KeyboardEvent;
          if (
            !('column' in cell) ||
            key.target instanceof HTMLInputElement ||
            key.target instanceof HTMLTextAreaElement
          )
            return;
          if (key.key === 'Enter') showValue(cell.data, cell.column.getColId());
          if (key.key === 'c' && (key.ctrlKey || key.metaKey) && getSelection()?.isCollapsed)
            void navigator.clipboard.writeText(cell.value ?? '');
        }}
      />
    </div>
  );
}
