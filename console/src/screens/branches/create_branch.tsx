import { Checkbox, NativeSelect, TextInput } from '@mantine/core';
import { useState } from 'react';
import { change, queryClient, request, withQuery } from '../../api/client';
import { useProjects } from '../../api/queries';
import type { Branch } from '../../api/types';
import { useScope } from '../../shell/scope';
import { type Fields, FormDialog, notify } from '../../ui/dialogs';
import { DAY, HOUR, formatCount, formatTime, isoTime } from '../../ui/format';
import { navigate, setParameters } from '../../ui/url';
import { FREQUENCIES, scheduleOf } from '../masking/refresh';

/** The value of a choice is a lifetime in milliseconds. */
export const LIFETIMES = [
  { value: '', label: 'Never' },
  { value: String(HOUR), label: 'After 1 hour' },
  { value: String(DAY), label: 'After 1 day' },
  { value: String(7 * DAY), label: 'After 7 days' },
  { value: String(28 * DAY), label: 'After 4 weeks' },
];

export const expiryOf = (lifetime: string) => (lifetime ? isoTime(Date.now() + Number(lifetime)) : undefined);

const CONTENTS = [
  { value: 'all', label: 'All data' },
  { value: 'schema_only', label: 'Schema only' },
  { value: 'anonymized', label: 'Anonymized data' },
];
const RESERVED_IDS = 100_000;

export function CreateBranchDialog(props: { parent: Branch; moment?: number; contents?: string }) {
  const { parent, moment } = props;
  const { organization, canChange } = useScope();
  const [contents, setContents] = useState(props.contents ?? 'all');
  const projects = useProjects(organization?.id).data;
  const destinations = (projects ?? []).map(({ id, name }) => ({ value: id, label: name }));
  // A cached list can lack a new project. The browser would then select another project as the destination.
  if (!destinations.some(({ value }) => value === parent.project_id)) {
    destinations.unshift({ value: parent.project_id, label: 'This project' });
  }

  async function create(fields: Fields) {
    const { branch } = await change<{ branch: Branch }>('POST', `projects/${parent.project_id}/branches`, {
      branch: {
        name: fields('name'),
        parent_id: parent.id,
        parent_timestamp: moment && isoTime(moment),
        expires_at: expiryOf(fields('lifetime')),
        reserve_ids: fields('reserve') ? RESERVED_IDS : undefined,
      },
      endpoints: [{ type: 'read_write' }],
    });
    setParameters({ branch: branch.id, at: '', endpoint: '', deleted: '' });
    notify(`Created the branch ${branch.name}.`);
  }

  /** A copy takes as long as its data needs, so the user follows it in the list of copies. */
  async function copy(fields: Fields) {
    const projectId = fields('project') || parent.project_id;
    await request('POST', `projects/${projectId}/branch_copies`, {
      kind: contents,
      name: fields('name'),
      source_project_id: parent.project_id,
      source_branch_id: parent.id,
      source_timestamp: moment && isoTime(moment),
      refresh: fields('refresh') ? { schedule: scheduleOf(fields('refresh')) } : undefined,
      expires_at: expiryOf(fields('lifetime')),
      endpoints: [{ type: 'read_write' }],
    });
    await queryClient.invalidateQueries({ queryKey: ['api'] });
    const branch = projectId === parent.project_id ? parent.id : undefined;
    navigate(withQuery(`/projects/${projectId}/masking`, { branch, view: 'copies' }));
  }

  return (
    <FormDialog title="New branch" submit="Create the branch" onSubmit={contents === 'all' ? create : copy}>
      <p>
        The branch starts with the {contents === 'schema_only' ? 'schema' : 'data'} that <b>{parent.name}</b>{' '}
        {moment ? (
          <>
            had at <b>{formatTime(moment)}</b>
          </>
        ) : (
          'has now'
        )}
        .{' '}
        {contents === 'all'
          ? 'Nothing is copied, and changes on one side do not affect the other.'
          : contents === 'schema_only'
            ? 'It has no rows and no shared history, so it cannot be merged.'
            : 'The saved masking rules change the values on the way, and a column without a rule stops the copy.'}
      </p>
      <TextInput name="name" label="Name" placeholder="fix-checkout" required data-autofocus autoComplete="off" />
      <div className="field-pairs">
        <NativeSelect
          label="Contents"
          data={CONTENTS}
          value={contents}
          onChange={(event) => setContents(event.target.value)}
        />
        <NativeSelect name="lifetime" label="Delete automatically" data={LIFETIMES} />
      </div>
      {contents === 'all' && !moment && !parent.has_source && canChange(parent) && (
        <Checkbox
          name="reserve"
          label="Reserve ids for a later merge"
          description={`Each sequence of ${parent.name} skips ${formatCount(RESERVED_IDS)} values, which only this branch uses.`}
        />
      )}
      {contents === 'anonymized' && !moment && (
        <NativeSelect
          name="refresh"
          label="Refresh"
          description="A branch that refreshes is read-only. Create branches of it to write."
          data={[{ value: '', label: 'Never' }, ...FREQUENCIES]}
        />
      )}
      {contents !== 'all' && projects && (
        <NativeSelect
          name="project"
          label="Create it in the project"
          description="Whoever can read that project can read all its branches."
          data={destinations}
          defaultValue={parent.project_id}
        />
      )}
    </FormDialog>
  );
}
