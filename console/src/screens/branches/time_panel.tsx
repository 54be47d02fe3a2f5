// The write activity of the selected branch, the time slider, and the actions for the chosen moment.

import { Button } from '@mantine/core';
import { Diff, GitBranchPlus, RotateCcw, SkipBack, SkipForward, SquareTerminal, Table2, ZoomIn } from 'lucide-react';
import { Link } from 'wouter';
import { branchUrl, useProjectScope } from '../../shell/scope';
import { openDialog } from '../../ui/dialogs';
import { TIME_ZONE, capitalize, formatBytes, formatRelative, formatTime, isoTime } from '../../ui/format';
import { IconButton } from '../../ui/layout';
import { ActionButton } from '../../ui/states';
import { TimeInput } from '../../ui/time_input';
import { openDiff } from '../diff/open_diff';
import { BranchMenu } from './branch_menu';
import { CreateBranchDialog } from './create_branch';
import { percent } from './graph';
import { type TimeRange, positionOf } from './graph_layout';
import { useHistory, writesOf } from './history';
import { RestoreDialog } from './restore';

const BUCKETS = 160;
const SLIDER_STEPS = 1000;

interface Props {
  range: TimeRange;
  moment?: number;
  setMoment(moment: number | undefined): void;
  zoomIn(): void;
}

export function TimePanel({ range, moment, setMoment, zoomIn }: Props) {
  const { branch, branches, isMember, canChange } = useProjectScope();
  const history = useHistory(branch, range, BUCKETS);
  const writes = writesOf(history.data);
  const peak = Math.max(...writes.map(({ bytes }) => bytes));
  const retainedFrom = history.data ? Date.parse(history.data.retained_from) : 0;
  const isTooEarly = moment !== undefined && moment < retainedFrom;
  const at = moment === undefined ? undefined : isoTime(moment);
  const previous = writes.findLast(({ from }) => from < (moment ?? Infinity) && from >= retainedFrom);
  const next = moment === undefined ? undefined : writes.find(({ to }) => to > moment);
  const parent = branches.find(({ id }) => id === branch.parent_id);

  function slide(step: number) {
    const time = Math.round(range.from + (step / SLIDER_STEPS) * (range.to - range.from));
    setMoment(step === SLIDER_STEPS ? undefined : Math.max(time, retainedFrom));
  }

  return (
    <section className="time-panel" aria-label="History of the selected branch">
      <div className="lane">
        <div className="lane-name">
          <h2 className="truncate">Writes to {branch.name}</h2>
          <div className="dim small truncate">
            {history.error
              ? capitalize(history.error.message)
              : history.data
                ? `${formatBytes(writes.reduce((sum, { bytes }) => sum + bytes, 0))} of WAL in this period`
                : 'Loading…'}
          </div>
          <div className="dim small truncate">
            {parent ? `Branched from ${parent.name}` : `Created ${formatRelative(branch.created_at)}`}
          </div>
        </div>
        <div className="track histogram">
          <div className="unavailable" style={{ width: percent(retainedFrom, range) }} />
          {writes.map(({ from, to, bytes }) => (
            // The square root keeps a single commit visible next to a bulk load.
            <i
              key={from}
              data-later={(moment !== undefined && from >= moment) || undefined}
              style={{
                left: percent(from, range),
                width: `${(positionOf(to, range) - positionOf(from, range)) * 100}%`,
                height: `${6 + 84 * Math.sqrt(bytes / peak)}%`,
              }}
            />
          ))}
          <input
            type="range"
            aria-label="Moment"
            aria-valuetext={at ? formatTime(at) : 'Now'}
            max={SLIDER_STEPS}
            value={Math.round(positionOf(moment ?? range.to, range) * SLIDER_STEPS)}
            onChange={(event) => slide(event.target.valueAsNumber)}
          />
        </div>
        <div className="lane-state">
          <Button variant="subtle" disabled={moment === undefined} onClick={() => setMoment(undefined)}>
            Now
          </Button>
        </div>
      </div>
      <div className="toolbar">
        <TimeInput
          size="xs"
          w={196}
          aria-label="Time of the moment"
          placeholder="Now"
          classNames={{ input: 'mono' }}
          value={moment}
          onChange={setMoment}
        />
        <IconButton
          icon={SkipBack}
          label="Go to before the previous writes"
          disabled={!previous}
          onClick={() => setMoment(previous!.from)}
        />
        <IconButton
          icon={SkipForward}
          label="Go to after the next writes"
          disabled={!next}
          onClick={() => setMoment(next!.to)}
        />
        <IconButton icon={ZoomIn} label="Zoom in around the moment" onClick={zoomIn} />
        <span className="grow dim small truncate" role="status">
          {isTooEarly
            ? `The history of this branch begins at ${formatTime(retainedFrom)}.`
            : moment === undefined
              ? 'Drag the slider to go back in time.'
              : `Time zone: ${TIME_ZONE}`}
        </span>
        {isMember && !isTooEarly && (
          <>
            <Button leftSection={<SquareTerminal />} component={Link} href={branchUrl(branch, 'sql', { at })}>
              Query here
            </Button>
            <Button leftSection={<Table2 />} component={Link} href={branchUrl(branch, 'tables', { at })}>
              Browse here
            </Button>
            <Button
              leftSection={<GitBranchPlus />}
              onClick={() => openDialog(<CreateBranchDialog parent={branch} moment={moment} />)}
            >
              Branch here
            </Button>
            <ActionButton
              leftSection={<Diff />}
              disabled={!at && !parent}
              action={() => openDiff(branch, at ? { from: branch.id, from_at: at } : {})}
            >
              {at || !parent ? 'Diff to now' : 'Show its changes'}
            </ActionButton>
            {canChange(branch) && !branch.has_source && (
              <Button
                color="red"
                leftSection={<RotateCcw />}
                disabled={moment === undefined}
                onClick={() => openDialog(<RestoreDialog branch={branch} moment={moment!} />)}
              >
                Restore to here
              </Button>
            )}
          </>
        )}
        {canChange(branch) && <BranchMenu branch={branch} />}
      </div>
    </section>
  );
}
