// The backup schedule of a branch, whose entries take snapshots.

import { Button, NativeSelect, TextInput } from '@mantine/core';
import { Pencil, Plus, Trash2 } from 'lucide-react';
import { useState } from 'react';
import { change, queryClient, request } from '../../api/client';
import { branchPath, useApi } from '../../api/queries';
import type { Branch, Schemas } from '../../api/types';
import { useProjectScope } from '../../shell/scope';
import { type Fields, FormDialog, confirmLoss, openDialog } from '../../ui/dialogs';
import { formatDuration } from '../../ui/format';
import { Card, IconButton, List } from '../../ui/layout';
import { Loaded } from '../../ui/states';
import { FREQUENCIES } from '../masking/refresh';

type Entry = Schemas['ScheduleItem'];

const WEEKDAYS = 'Monday Tuesday Wednesday Thursday Friday Saturday Sunday'.split(' ');
const MONTHS = 'January February March April May June July August September October November December'.split(' ');
const UNIT_SECONDS = { days: 86_400, hours: 3600, seconds: 1 };
const NEW_ENTRY: Entry = { frequency: 'daily', retention_seconds: 14 * UNIT_SECONDS.days };

const numbered = (labels: string[]) => labels.map((label, index) => ({ value: String(index + 1), label }));

function describe({ frequency, hour = 0, day = 1, month = 1 }: Entry) {
  if (frequency === 'hourly') return 'Every hour';
  const days = {
    daily: 'day',
    weekly: WEEKDAYS[day - 1],
    monthly: `month on day ${day}`,
    yearly: `year on ${MONTHS[month - 1]} ${day}`,
  };
  return `Every ${days[frequency]} at ${hour}:00 UTC`;
}

export function ScheduleCard({ branch }: { branch: Branch }) {
  const isEditable = useProjectScope().canChange(branch);
  const path = `${branchPath(branch)}/backup_schedule`;

  /** The API replaces the whole schedule. It is read again first, because the shown one may be old. */
  async function replace(old: Entry | undefined, ...entries: Entry[]) {
    const { schedule } = await request<{ schedule: Entry[] }>('GET', path);
    queryClient.setQueryData(['api', path], { schedule });
    const index = old ? schedule.findIndex((each) => JSON.stringify(each) === JSON.stringify(old)) : schedule.length;
    if (index < 0) throw new Error('Somebody else has changed this entry. Close the dialog to see the schedule.');
    await change('PUT', path, { schedule: schedule.toSpliced(index, 1, ...entries), previous: schedule });
  }

  const edit = (old?: Entry) =>
    openDialog(<EntryDialog branch={branch} entry={old ?? NEW_ENTRY} onSave={(entry) => replace(old, entry)} />);
  const remove = (entry: Entry) =>
    confirmLoss({
      title: `Remove "${describe(entry)}"?`,
      loss: `${branch.name} will get no more of these snapshots. The existing ones stay until they expire.`,
      submit: 'Remove',
      action: () => replace(entry),
    });
  const actions = (entry: Entry) => (
    <>
      <IconButton icon={Pencil} label={`Change: ${describe(entry)}`} onClick={() => edit(entry)} />
      <IconButton icon={Trash2} label={`Remove: ${describe(entry)}`} onClick={() => remove(entry)} />
    </>
  );

  return (
    <Card
      title={`Schedule of ${branch.name}`}
      actions={
        isEditable && (
          <Button leftSection={<Plus />} onClick={() => edit()}>
            Add an entry
          </Button>
        )
      }
    >
      <Loaded query={useApi<{ schedule: Entry[] }>(path)}>
        {({ schedule }) =>
          schedule.length === 0 ? (
            <p className="padded dim">This branch gets no automatic snapshots.</p>
          ) : (
            <List
              items={schedule}
              actions={isEditable ? actions : undefined}
              columns={[
                { title: 'When', cell: describe },
                {
                  title: 'Retention',
                  cell: ({ retention_seconds: seconds }) => (seconds ? formatDuration(1000 * seconds) : 'Forever'),
                },
              ]}
            />
          )
        }
      </Loaded>
    </Card>
  );
}

function EntryDialog({ branch, entry, onSave }: { branch: Branch; entry: Entry; onSave(entry: Entry): unknown }) {
  const { hour = 0, day = 1, month = 1, retention_seconds: retention = 0 } = entry;
  const [frequency, setFrequency] = useState(entry.frequency);
  const unit = Object.values(UNIT_SECONDS).find((seconds) => retention % seconds === 0)!;

  function save(fields: Fields) {
    const number = (name: string, factor = 1) => (fields(name) === '' ? undefined : Number(fields(name)) * factor);
    return onSave({
      frequency,
      hour: number('hour'),
      day: number('day'),
      month: number('month'),
      retention_seconds: number('retention', number('unit')),
    });
  }

  return (
    <FormDialog title={`Automatic snapshots of ${branch.name}`} submit="Save" onSubmit={save}>
      <div className="field-pairs">
        <NativeSelect
          label="Frequency"
          data-autofocus
          data={FREQUENCIES.filter(({ value }) => value !== 'manual')}
          value={frequency}
          onChange={(event) => setFrequency(event.target.value as Entry['frequency'])}
        />
        {frequency === 'yearly' && (
          <NativeSelect name="month" label="Month" data={numbered(MONTHS)} defaultValue={month} />
        )}
        {frequency === 'weekly' && <NativeSelect name="day" label="Day" data={numbered(WEEKDAYS)} defaultValue={day} />}
        {(frequency === 'monthly' || frequency === 'yearly') && (
          <TextInput name="day" label="Day" type="number" required min={1} max={31} defaultValue={day} />
        )}
        {frequency !== 'hourly' && (
          <TextInput name="hour" label="Hour in UTC" type="number" required min={0} max={23} defaultValue={hour} />
        )}
      </div>
      <div className="field-pairs">
        <TextInput
          name="retention"
          label="Retention"
          type="number"
          min={1}
          placeholder="Forever"
          defaultValue={retention / unit || ''}
        />
        <NativeSelect
          name="unit"
          label="Unit"
          defaultValue={unit}
          data={Object.entries(UNIT_SECONDS).map(([label, seconds]) => ({ label, value: String(seconds) }))}
        />
      </div>
    </FormDialog>
  );
}
