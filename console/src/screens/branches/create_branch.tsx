import { NativeSelect, TextInput } from '@mantine/core';
import { change } from '../../api/client';
import type { Branch } from '../../api/types';
import { type Fields, FormDialog, notify } from '../../ui/dialogs';
import { DAY, HOUR, formatTime, isoTime } from '../../ui/format';
import { setParameters } from '../../ui/url';

/** The value of a choice is a lifetime in milliseconds. */
export const LIFETIMES = [
  { value: '', label: 'Never' },
  { value: String(HOUR), label: 'After 1 hour' },
  { value: String(DAY), label: 'After 1 day' },
  { value: String(7 * DAY), label: 'After 7 days' },
  { value: String(28 * DAY), label: 'After 4 weeks' },
];

export const expiryOf = (lifetime: string) => (lifetime ? isoTime(Date.now() + Number(lifetime)) : undefined);

export function CreateBranchDialog({ parent, moment }: { parent: Branch; moment?: number }) {
  async function create(fields: Fields) {
    const { branch } = await change<{ branch: Branch }>('POST', `projects/${parent.project_id}/branches`, {
      branch: {
        name: fields('name'),
        parent_id: parent.id,
        parent_timestamp: moment && isoTime(moment),
        expires_at: expiryOf(fields('lifetime')),
      },
      endpoints: [{ type: 'read_write' }],
    });
    setParameters({ branch: branch.id, at: '', endpoint: '', deleted: '' });
    notify(`Created the branch ${branch.name}.`);
  }
  return (
    <FormDialog title="New branch" submit="Create the branch" onSubmit={create}>
      <p>
        The branch starts with the data that <b>{parent.name}</b>{' '}
        {moment ? (
          <>
            had at <b>{formatTime(moment)}</b>
          </>
        ) : (
          'has now'
        )}
        . Nothing is copied, and changes on one side do not affect the other.
      </p>
      <TextInput name="name" label="Name" placeholder="fix-checkout" required data-autofocus autoComplete="off" />
      <NativeSelect name="lifetime" label="Delete automatically" data={LIFETIMES} />
    </FormDialog>
  );
}
