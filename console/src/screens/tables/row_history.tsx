// The earlier versions of one row, and the two ways to undo a change: one transaction, or the table back to a time.

import { Button, TextInput } from '@mantine/core';
import { History, RotateCcw, Undo2 } from 'lucide-react';
import { type RowHistory, type RowVersion, valueOf } from '../../api/changes';
import { momentOf, stateOf, useOwnJob } from '../../api/jobs';
import type { Table } from '../../postgres/catalog';
import { quoteTable } from '../../postgres/quote';
import type { Target } from '../../postgres/sessions';
import { useProjectScope } from '../../shell/scope';
import { parseMoment } from '../../shell/sql_target';
import { FormDialog, openDialog } from '../../ui/dialogs';
import { MINUTE, formatTime } from '../../ui/format';
import { Tag } from '../../ui/layout';
import { Finished } from '../../ui/progress';
import { ActionButton, Empty } from '../../ui/states';
import { setParameters, useParameters } from '../../ui/url';
import { ChangeTag, ColumnHeader, Value, ValueChange } from '../diff/values';
import { openMergeRequest } from '../merges/requests';
import { parseRowKey } from './table_sql';

const VERSIONS = 10;
const VERSIONS_MAX = 100;

const ENDS = {
  limit: 'Older versions may exist.',
  created: 'There are no older versions.',
  retention: 'Older versions are outside the restore window.',
};

export function TableHistory({ target, table }: { target: Target; table: Table }) {
  const { branch } = useProjectScope();
  const parameters = useParameters();
  const keyColumns = table.columns.filter(({ isKey }) => isKey);
  const key = parseRowKey(parameters.row, table);
  const login = { database_name: target.database, role_name: target.role };
  const limit = parameters.versions ? VERSIONS_MAX : VERSIONS;
  const job = useOwnJob(
    target.projectId,
    'row_history',
    key && { ...stateOf(target.branchId, target.at), ...login, table: quoteTable(table), key, limit },
  );
  const undo = (body: object) => openMergeRequest(branch, { target_branch_id: branch.id, ...login, ...body });

  const restoreTable = () =>
    openDialog(
      <FormDialog
        title={`Restore ${table.name} to an earlier time`}
        submit="Review the changes"
        onSubmit={(fields) =>
          undo({ kind: 'restore_table', tables: [quoteTable(table)], ...momentOf(parseMoment(fields('at'))) })
        }
      >
        <p>
          The table gets the rows that it had at that moment. Other tables stay as they are, and sessions continue. You
          see the changes before you confirm them.
        </p>
        <TextInput
          name="at"
          label="Time or LSN"
          description="A time without an offset is in your time zone."
          data-autofocus
          defaultValue={formatTime(target.at || Date.now() - 10 * MINUTE, target.at !== '')}
        />
      </FormDialog>,
    );

  function showRow(form: HTMLFormElement) {
    const data = new FormData(form);
    const row = JSON.stringify(keyColumns.map((_, index) => data.get(`key ${index}`)));
    if (row === parameters.row) job.refetch();
    else setParameters({ row, versions: '' });
  }

  const versions = (history: RowHistory) =>
    history.versions?.length ? (
      <Versions history={history} undo={(xid) => undo({ kind: 'revert_transaction', xid })} />
    ) : undefined;

  return (
    <>
      <form
        className="toolbar"
        key={parameters.row}
        onSubmit={(event) => {
          event.preventDefault();
          showRow(event.currentTarget);
        }}
      >
        {keyColumns.map(({ name }, index) => (
          <label className="row" key={name}>
            <code>{name} =</code>
            <TextInput size="xs" w={160} name={`key ${index}`} autoComplete="off" defaultValue={key?.[name]} />
          </label>
        ))}
        {keyColumns.length > 0 && <Button type="submit">Show the versions</Button>}
        <div className="grow" />
        <Button leftSection={<RotateCcw />} onClick={restoreTable}>
          Restore the table
        </Button>
      </form>
      {key ? (
        <>
          <Finished job={job} title="Reading earlier versions" restart={job.refetch}>
            {(history) =>
              !history.versions?.length && <Empty icon={History} title="No version of this row was found" />
            }
          </Finished>
          {job.data && versions(job.data)}
          {job.data?.end && (
            <div className="statusbar">
              {ENDS[job.data.end]}
              {job.data.end === 'limit' && limit < VERSIONS_MAX && (
                <Button variant="subtle" onClick={() => setParameters({ versions: 'more' })}>
                  Show up to {VERSIONS_MAX}
                </Button>
              )}
            </div>
          )}
        </>
      ) : (
        <Empty icon={History} title="The history of a row">
          {keyColumns.length > 0
            ? 'Enter the key of a row, which may be a deleted one. You can also select a row under Rows.'
            : 'The rows of this table cannot be followed over time, because it has no primary key.'}
        </Empty>
      )}
    </>
  );
}

function Versions({ history, undo }: { history: RowHistory; undo(xid: number): Promise<unknown> }) {
  const { columns = [], versions = [] } = history;
  function cell(version: RowVersion, older: RowVersion | undefined, column: string) {
    const shared = { column, isTruncated: version.truncated_columns?.includes(column) };
    const value = valueOf(version.values ?? older?.values, column);
    const isChanged = version.change === 'changed' && version.changed_columns.includes(column);
    return (
      <td key={column} className={isChanged ? 'cell-changed' : undefined}>
        {isChanged && older ? (
          <ValueChange {...shared} from={valueOf(older.values, column)} to={value} />
        ) : (
          <Value {...shared} value={value} />
        )}
      </td>
    );
  }
  return (
    <div className="scroll" tabIndex={0}>
      <table className="values" aria-label="Versions of the row">
        <thead>
          <tr>
            <th>Committed</th>
            <th>Change</th>
            <th>Transaction</th>
            {columns.map((column) => (
              <ColumnHeader key={column.name} {...column} />
            ))}
          </tr>
        </thead>
        <tbody>
          {versions.map((version, index) => (
            <tr key={index} data-change={version.change}>
              <td className="label">{version.committed_at ? formatTime(version.committed_at, true) : 'Unknown'}</td>
              <td className="label">
                {version.change === 'unknown' ? <Tag>Oldest</Tag> : <ChangeTag change={version.change} />}
              </td>
              <td className="label">
                {version.xid !== null && (
                  <div className="row">
                    <code className="grow" style={{ minWidth: 'auto' }}>
                      {version.xid}
                    </code>
                    {version.change !== 'unknown' && (
                      <ActionButton
                        size="compact-xs"
                        leftSection={<Undo2 />}
                        aria-label={`Undo transaction ${version.xid}`}
                        action={() => undo(version.xid!)}
                      >
                        Undo
                      </ActionButton>
                    )}
                  </div>
                )}
              </td>
              {columns.map(({ name }) => cell(version, versions[index + 1], name))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
