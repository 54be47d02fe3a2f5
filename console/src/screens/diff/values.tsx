// Shows the values of rows, and how they changed. A mark never depends on its color alone.

import type { Change, RowCounts } from '../../api/changes';
import { Dialog, openDialog } from '../../ui/dialogs';
import { capitalize, formatCount } from '../../ui/format';
import { CodeBlock, Note, Tag } from '../../ui/layout';

const CHARACTERS_MAX = 60;
const TONES = { added: 'good', removed: 'bad', changed: 'warn' } as const;

export const ChangeTag = ({ change }: { change: Change }) => <Tag tone={TONES[change]}>{capitalize(change)}</Tag>;

/** An undefined value means that the row or the column does not exist. A long value opens a dialog. */
export function Value(props: { column: string; value: string | null | undefined; isTruncated?: boolean }) {
  const { column, value } = props;
  if (!value) return <i className="dim">{value === null ? 'NULL' : value === '' ? 'empty' : '–'}</i>;
  if (value.length <= CHARACTERS_MAX && !value.includes('\n')) return value;
  const open = () =>
    openDialog(
      <Dialog title={column} wide>
        <div className="stack">
          <CodeBlock text={value} />
          {props.isTruncated && <Note>This value may be cut off. Query the row to see all of it.</Note>}
        </div>
      </Dialog>,
    );
  return (
    <button type="button" className="plain long-value" title="Show the whole value" onClick={open}>
      {value.slice(0, CHARACTERS_MAX).replaceAll('\n', '↵')}…
    </button>
  );
}

export function ValueChange(props: {
  column: string;
  from: string | null | undefined;
  to: string | null | undefined;
  isTruncated?: boolean;
}) {
  return (
    <>
      <del>
        <Value {...props} value={props.from} />
      </del>
      <span className="dim"> → </span>
      <ins>
        <Value {...props} value={props.to} />
      </ins>
    </>
  );
}

export function Counts({ counts }: { counts: RowCounts }) {
  const parts = [
    ['added', '+', counts.rows_added],
    ['changed', '~', counts.rows_changed],
    ['removed', '−', counts.rows_removed],
  ] as const;
  return (
    <span className="counts">
      {parts.map(
        ([change, sign, count]) =>
          count > 0 && (
            <span key={change} data-tone={TONES[change]} title={`${formatCount(count)} ${change}`}>
              {sign}
              {formatCount(count)}
            </span>
          ),
      )}
    </span>
  );
}

export function ColumnHeader({ name, type, isKey }: { name: string; type: string; isKey?: boolean }) {
  return (
    <th>
      {name}
      <span className="grid-type">{isKey ? `${type}, key` : type}</span>
    </th>
  );
}
