// The schedule and the generations of an anonymized branch that refreshes.

import { Button, NativeSelect, TextInput } from '@mantine/core';
import { change, queryClient, request } from '../../api/client';
import { branchPath } from '../../api/queries';
import type { Branch, Copy } from '../../api/types';
import { useProjectScope } from '../../shell/scope';
import { type Fields, FormDialog, confirmLoss, openDialog } from '../../ui/dialogs';
import { DAY, formatRelative } from '../../ui/format';
import { Ago, Card, List, Tag } from '../../ui/layout';

export const FREQUENCIES = [
  { value: 'manual', label: 'Only on request' },
  { value: 'hourly', label: 'Every hour' },
  { value: 'daily', label: 'Every day' },
  { value: 'weekly', label: 'Every week' },
  { value: 'monthly', label: 'Every month' },
  { value: 'yearly', label: 'Every year' },
];

export const scheduleOf = (frequency: string, hour = 0) => (frequency === 'manual' ? [] : [{ frequency, hour }]);

export function RefreshCard({ branch, copy }: { branch: Branch; copy: Copy }) {
  const { canChange } = useProjectScope();
  const { schedule = [], generations = [], max_age_seconds: maxAge = 0 } = copy.refresh!;
  const path = `${branchPath(branch)}/refresh`;
  const times = schedule.map(({ frequency, hour }) =>
    hour === undefined ? frequency : `${frequency} at ${hour}:00 UTC`,
  );
  const [frequency, hour] = [schedule[0]?.frequency ?? 'manual', schedule[0]?.hour ?? 0];

  const refresh = () =>
    confirmLoss({
      title: `Refresh ${branch.name}?`,
      loss: 'When the new copy is complete, the sessions of the branch end, and all writes to it are lost. Its children keep their data.',
      submit: 'Refresh',
      // change() would wait for the whole copy.
      action: () => request('POST', path, {}).then(() => queryClient.invalidateQueries({ queryKey: ['api'] })),
    });

  function save(fields: Fields) {
    // The API can set days and several times, which this form does not show.
    const newHour = Number(fields('hour'));
    const atNewHour = newHour === hour ? schedule : schedule.map((item) => ({ ...item, hour: newHour }));
    return change('PATCH', path, {
      schedule: fields('frequency') === frequency ? atNewHour : scheduleOf(fields('frequency'), newHour),
      max_age_seconds: Math.round((Number(fields('days')) * DAY) / 1000),
    });
  }
  const edit = () =>
    openDialog(
      <FormDialog title={`Schedule of ${branch.name}`} submit="Save" onSubmit={save}>
        <div className="field-pairs">
          <NativeSelect name="frequency" label="Refresh" data={FREQUENCIES} defaultValue={frequency} data-autofocus />
          <TextInput name="hour" label="Hour (UTC)" type="number" min={0} max={23} defaultValue={hour} />
        </div>
        <TextInput
          name="days"
          label="Maximum age in days"
          description="Child branches that nobody has reset this long after a refresh are deleted."
          placeholder="No limit"
          type="number"
          min={0}
          step="any"
          defaultValue={(maxAge * 1000) / DAY || ''}
        />
      </FormDialog>,
    );

  return (
    <Card
      title={`Generations of ${branch.name}`}
      description={`It refreshes from ${copy.source_branch_name || 'another project'} ${times.join(' and ') || 'only on request'}. A child keeps its generation until you reset it.`}
      actions={
        canChange(branch) && (
          <>
            <Button onClick={edit}>Schedule</Button>
            <Button disabled={copy.status === 'running'} onClick={refresh}>
              Refresh now
            </Button>
          </>
        )
      }
    >
      <List
        items={generations.toReversed()}
        itemKey={({ number }) => number}
        columns={[
          {
            title: 'Generation',
            cell: (each) => (
              <div className="row">
                <span className="strong">{each.number}</span>
                {each.current && <Tag tone="good">Current</Tag>}
                {each.weaker_rules && <Tag tone="bad">Outdated rules</Tag>}
                {each.expires_at && <Tag tone="warn">Expires {formatRelative(each.expires_at)}</Tag>}
              </div>
            ),
          },
          { title: 'Used by', cell: (each) => each.branch_names.join(', ') || 'Only deleted branches' },
          { title: 'Copied', right: true, cell: (each) => <Ago time={each.created_at} /> },
        ]}
      />
    </Card>
  );
}
