import { NativeSelect, TextInput, Textarea } from '@mantine/core';
import { useState } from 'react';
import { useSqlAccess } from '../../api/queries';
import type { Branch } from '../../api/types';
import { useProjectScope } from '../../shell/scope';
import { type Fields, FormDialog } from '../../ui/dialogs';
import { Note } from '../../ui/layout';
import { type KindChoice, KindFields, fieldsOf, isComplete } from './merge_kind';
import { openMergeRequest } from './requests';

/** `offer` has the statements that were run in `database` of `source`. The user cannot choose others then. */
export function NewMergeRequestDialog(props: {
  source: Branch;
  database?: string;
  role?: string;
  offer?: { sql: string; changesSchema: boolean; isIncomplete: boolean };
}) {
  const { offer } = props;
  const { branches } = useProjectScope();
  const initial = (props.source.parent_id ? props.source : branches.find((each) => each.parent_id)) ?? props.source;
  const [source, setSource] = useState(initial);
  const [choice, setChoice] = useState<KindChoice>({
    kind: offer?.changesSchema ? 'migration' : 'schema_and_rows',
    migration: offer?.sql ?? '',
    withRows: false,
  });
  const access = useSqlAccess(source).data;
  const options = (items: Branch[]) => items.map(({ id, name }) => ({ value: id, label: name }));

  const submit = (fields: Fields) =>
    openMergeRequest(source, {
      source_branch_id: source.id,
      target_branch_id: fields('target'),
      database_name: fields('database') || undefined,
      role_name: fields('database') === props.database ? props.role : undefined,
      title: fields('title'),
      description: fields('description'),
      ...fieldsOf(choice),
    });

  return (
    <FormDialog
      title="New merge request"
      submit="Create the request"
      wide
      disabled={!access || !isComplete(choice)}
      onSubmit={submit}
    >
      <KindFields kinds={['migration', 'schema_only', 'schema_and_rows']} value={choice} onChange={setChoice} />
      {offer?.isIncomplete && choice.kind === 'migration' && (
        <Note tone="warn">
          Some statements of this tab are missing, because they had a password or were too long, or because the branch
          was reset. Add them.
        </Note>
      )}
      <div className="field-pairs">
        <NativeSelect
          label="Merge the changes of"
          data={options(offer ? [source] : branches)}
          value={source.id}
          onChange={(event) => setSource(branches.find(({ id }) => id === event.target.value)!)}
        />
        <NativeSelect
          key={source.id}
          name="target"
          label="Into"
          required
          withAsterisk={false}
          data={options(branches.filter(({ id }) => id !== source.id))}
          defaultValue={source.parent_id}
        />
      </div>
      <div className="field-pairs">
        <TextInput name="title" label="Title" placeholder="Optional" data-autofocus autoComplete="off" />
        {access && (
          <NativeSelect
            name="database"
            label="Database"
            data={access.databases.map(({ name }) => name).filter((name) => !offer || name === props.database)}
            defaultValue={props.database ?? access.default_database}
          />
        )}
      </div>
      <Textarea name="description" label="Description" placeholder="Optional" rows={2} />
      <p className="dim">
        Helium rehearses the merge on a temporary copy. Nothing changes until you confirm it in the review.
      </p>
    </FormDialog>
  );
}
