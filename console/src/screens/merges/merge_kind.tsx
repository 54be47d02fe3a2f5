// The choice between the kinds of merge, in the dialog for a new request and in the review.

import { Checkbox, Radio, Textarea } from '@mantine/core';
import type { MergeRequest } from '../../api/changes';

const KINDS = {
  migration: ['Run a migration', 'Your SQL runs on the target, so it also fills and converts the rows there.'],
  schema_only: ['Merge only the schema', 'Helium generates the SQL. Test data stays on the branch.'],
  schema_and_rows: ['Merge the schema and the rows', 'Helium generates the SQL, and copies the changed rows.'],
  no_scripts: ['Merge only the rows', 'The target already has the schema changes.'],
} as const;

export type Kind = keyof typeof KINDS;

/** `migration` and `withRows` count only for the kind "migration". */
export interface KindChoice {
  kind: Kind;
  migration: string;
  withRows: boolean;
}

export function kindOf({ migration, schema_only, no_scripts }: MergeRequest): Kind {
  return migration ? 'migration' : schema_only ? 'schema_only' : no_scripts ? 'no_scripts' : 'schema_and_rows';
}

export const isComplete = ({ kind, migration }: KindChoice) => kind !== 'migration' || migration.trim() !== '';

/** Returns the fields of the API. They exclude each other, so all are set. An undo always includes the rows. */
export const fieldsOf = ({ kind, migration, withRows }: KindChoice, isUndo = false) => ({
  migration: kind === 'migration' ? migration : null,
  no_scripts: kind === 'no_scripts',
  ...(!isUndo && { schema_only: kind === 'schema_only', with_rows: kind === 'migration' && withRows }),
});

export function KindFields(props: {
  kinds: Kind[];
  value: KindChoice;
  onChange(value: KindChoice): void;
  isUndo?: boolean;
  readOnly?: boolean;
}) {
  const { value, onChange, readOnly } = props;
  return (
    <>
      <Radio.Group
        label="Kind of merge"
        value={value.kind}
        onChange={(kind) => onChange({ ...value, kind: kind as Kind })}
      >
        <div className="stack" style={{ gap: 8, marginTop: 6 }}>
          {props.kinds.map((kind) => (
            <Radio
              key={kind}
              value={kind}
              label={KINDS[kind][0]}
              description={KINDS[kind][1]}
              disabled={readOnly && kind !== value.kind}
            />
          ))}
        </div>
      </Radio.Group>
      {value.kind === 'migration' && (
        <Textarea
          label="Migration"
          description="It must give the schema of the source. It runs in the merge's transaction."
          classNames={{ input: 'mono' }}
          spellCheck={false}
          autosize
          minRows={4}
          maxRows={16}
          readOnly={readOnly}
          value={value.migration}
          onChange={(event) => onChange({ ...value, migration: event.target.value })}
        />
      )}
      {value.kind === 'migration' && !props.isUndo && (
        <Checkbox
          label="Also merge the other rows that the source has changed"
          disabled={readOnly}
          checked={value.withRows}
          onChange={(event) => onChange({ ...value, withRows: event.target.checked })}
        />
      )}
    </>
  );
}
