import { NativeSelect, Textarea } from '@mantine/core';
import { useState } from 'react';
import type { Table } from '../../postgres/catalog';
import { PostgresError } from '../../postgres/connection';
import { type Target, withSession } from '../../postgres/sessions';
import { useProjectScope } from '../../shell/scope';
import { FormDialog, notify } from '../../ui/dialogs';
import { plural } from '../../ui/format';
import type { GridRow } from '../../ui/grid';
import { CodeBlock } from '../../ui/layout';

/** Edits all columns of a new or existing row. Unlike a cell, it can also set NULL and DEFAULT. */
export function RowDialog({
  table,
  row,
  onSubmit,
}: {
  table: Table;
  row: GridRow;
  onSubmit(values: GridRow['values']): void;
}) {
  const [values, setValues] = useState(row.values);
  const firstEditable = table.columns.find((column) => !column.generated);
  return (
    <FormDialog
      wide
      title={row.original ? 'Edit the row' : 'Add a row'}
      submit="Add to the changes"
      onSubmit={() => onSubmit(values)}
    >
      {table.columns.map((column, index) => {
        const value = values[index];
        const set = (next: typeof value) => setValues(values.with(index, next));
        return (
          <div key={column.name} className="row-field">
            <div>
              <div className="strong truncate">{column.name}</div>
              <div className="dim small truncate">{column.type}</div>
            </div>
            <Textarea
              aria-label={column.name}
              autosize
              maxRows={8}
              disabled={column.generated}
              data-autofocus={column === firstEditable || undefined}
              value={value ?? ''}
              placeholder={
                value === undefined
                  ? (column.default ?? (column.notNull ? 'Required' : 'NULL'))
                  : value === null
                    ? 'NULL'
                    : ''
              }
              onChange={(event) => set(event.target.value)}
            />
            <NativeSelect
              aria-label={`Kind of value for ${column.name}`}
              disabled={column.generated}
              data={column.notNull ? ['Value', 'Default'] : ['Value', 'NULL', 'Default']}
              value={value === undefined ? 'Default' : value === null ? 'NULL' : 'Value'}
              onChange={({ target }) => set(target.value === 'Value' ? '' : target.value === 'NULL' ? null : undefined)}
            />
          </div>
        );
      })}
    </FormDialog>
  );
}

/** Runs the statements in one transaction, which commits only if each of them changes exactly one row. */
function commit(target: Target, statements: string[]) {
  return withSession(target, async (connection) => {
    await connection.query('BEGIN');
    for (const statement of statements) {
      const { tag } = await connection.query(statement);
      if (!tag.endsWith(' 1'))
        throw new Error(
          `Nothing was saved, because a statement reported "${tag}" instead of one row. ` +
            'Somebody may have deleted that row.',
        );
    }
    await connection.query('COMMIT').catch((error: Error) => {
      if (!connection.closeReason) throw error;
      throw new Error('The connection was lost during the commit. Reload the rows to see whether it succeeded.');
    });
  }).catch((error) => {
    if (!(error instanceof PostgresError) || error.notice.severity !== 'ERROR') throw error;
    throw new Error(`Nothing was saved: ${error.message}. ${error.notice.detail ?? ''}`);
  });
}

export function ReviewDialog({
  target,
  statements,
  afterCommit,
}: {
  target: Target;
  statements: string[];
  afterCommit(): Promise<void>;
}) {
  const branch = useProjectScope().branches.find(({ id }) => id === target.branchId);
  const deletions = statements.filter((statement) => statement.startsWith('DELETE')).length;
  async function submit() {
    await commit(target, statements);
    await afterCommit();
    notify(`Saved ${plural(statements.length, 'change')}.`);
  }
  return (
    <FormDialog wide title="Review the changes" submit="Run and commit" danger={deletions > 0} onSubmit={submit}>
      <p>
        These statements run in one transaction on <b>{branch?.name}</b>.
        {deletions > 0 && ` They delete ${plural(deletions, 'row')}, and the rows that foreign keys delete with them.`}
      </p>
      <CodeBlock text={statements.map((statement) => `${statement};`).join('\n')} />
    </FormDialog>
  );
}
