import { NativeSelect, TextInput, Textarea } from '@mantine/core';
import { useState } from 'react';
import { useSqlAccess } from '../../api/queries';
import type { Branch } from '../../api/types';
import { useProjectScope } from '../../shell/scope';
import { type Fields, FormDialog } from '../../ui/dialogs';
import { openMergeRequest } from './requests';

export function NewMergeRequestDialog(props: { source: Branch; database?: string; role?: string }) {
  const { branches } = useProjectScope();
  const initial = (props.source.parent_id ? props.source : branches.find((each) => each.parent_id)) ?? props.source;
  const [source, setSource] = useState(initial);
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
    });

  return (
    <FormDialog title="New merge request" submit="Create the request" disabled={!access} onSubmit={submit}>
      <p>Helium rehearses the merge on a temporary copy. Nothing changes until you confirm it in the review.</p>
      <div className="field-pairs">
        <NativeSelect
          label="Merge the changes of"
          data={options(branches)}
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
      {access && (
        <NativeSelect
          name="database"
          label="Database"
          data={access.databases.map(({ name }) => name)}
          defaultValue={props.database ?? access.default_database}
        />
      )}
      <TextInput name="title" label="Title" placeholder="Optional" data-autofocus autoComplete="off" />
      <Textarea name="description" label="Description" placeholder="Optional" rows={3} />
    </FormDialog>
  );
}
