// The branches of a project over time. Nothing on this screen wakes an endpoint.

import { Button, SegmentedControl, TextInput } from '@mantine/core';
import { useDebouncedCallback } from '@mantine/hooks';
import { Plus, Search, SearchX, Trash2 } from 'lucide-react';
import { useEffect, useMemo, useState } from 'react';
import { useBranches, useEndpoints } from '../../api/queries';
import { useProjectScope } from '../../shell/scope';
import { openDialog } from '../../ui/dialogs';
import { DAY, HOUR, MINUTE, formatCount, isoTime, parseTime } from '../../ui/format';
import { Tag } from '../../ui/layout';
import { Empty } from '../../ui/states';
import { setParameters, useChoice, useParameters } from '../../ui/url';
import { CreateBranchDialog } from './create_branch';
import { DeletedBranches } from './deleted';
import { Graph } from './graph';
import { layOut } from './graph_layout';
import { TimePanel } from './time_panel';

const SPANS: Record<string, number | undefined> = {
  All: undefined,
  '15 min': 15 * MINUTE,
  '1 h': HOUR,
  '24 h': DAY,
  '7 days': 7 * DAY,
};
const ZOOM_FACTOR = 8;

export default function BranchesScreen() {
  const { project, branches, branch, isMember } = useProjectScope();
  const parameters = useParameters();
  const { data, dataUpdatedAt: now } = useBranches(project.id);
  const deleted = data?.branches.filter((each) => each.recovery) ?? [];
  const endpoints = useEndpoints(project.id).data?.endpoints;
  const primaries = useMemo(
    () => new Map(endpoints?.filter(({ type }) => type === 'read_write').map((each) => [each.branch_id, each])),
    [endpoints],
  );
  const [search, setSearch] = useState(parameters.search ?? '');
  const lanes = useMemo(() => layOut(branches, search), [branches, search]);
  const [span] = useChoice('span', Object.keys(SPANS));

  // Browsers limit how often a page may change its URL, so the URL follows the slider and the search with a delay.
  const [moment, showMoment] = useState(() => parseTime(parameters.at ?? ''));
  const storeInUrl = useDebouncedCallback(
    () => setParameters({ at: moment === undefined ? '' : isoTime(moment), search }, { replace: true }),
    250,
  );
  useEffect(() => storeInUrl(), [moment, search]);
  useEffect(() => showMoment(parseTime(parameters.at ?? '')), [parameters.at]);

  const [from, to] = [parseTime(parameters.from ?? ''), parseTime(parameters.to ?? '')];
  const isZoomed = from !== undefined && to !== undefined && from < to;
  const age = Math.min(
    now - Date.parse(project.created_at),
    project.history_retention_seconds ? project.history_retention_seconds * 1000 : Infinity,
  );
  const range = isZoomed
    ? { from, to }
    : { from: now - (SPANS[span] ?? Math.round(Math.max(age * 1.03, 10_000))), to: now };

  function zoomIn() {
    const length = Math.max((range.to - range.from) / ZOOM_FACTOR, 2000);
    const end = Math.min(now, (moment ?? range.to) + length / 2);
    setParameters({ from: isoTime(end - length), to: isoTime(end) });
  }

  const showsDeleted = parameters.deleted !== undefined;
  return (
    <>
      <div className="toolbar" style={{ paddingLeft: 16 }}>
        <h1 style={{ fontSize: 15 }}>Branches</h1>
        <Tag>{formatCount(branches.length)}</Tag>
        <TextInput
          size="xs"
          ml="sm"
          aria-label="Find a branch"
          placeholder="Find a branch"
          leftSection={<Search />}
          value={search}
          onChange={(event) => setSearch(event.target.value)}
        />
        <div className="grow" />
        {!showsDeleted && (
          <SegmentedControl
            size="xs"
            aria-label="Period"
            data={Object.keys(SPANS)}
            value={isZoomed ? '' : span}
            onChange={(next) => setParameters({ span: next, from: '', to: '' })}
          />
        )}
        <Button
          leftSection={<Trash2 />}
          aria-pressed={showsDeleted}
          onClick={() => setParameters({ deleted: showsDeleted ? '' : 'show' })}
        >
          {showsDeleted ? 'Back to the graph' : `Deleted (${deleted.length})`}
        </Button>
        {isMember && (
          <Button
            variant="filled"
            leftSection={<Plus />}
            onClick={() => openDialog(<CreateBranchDialog parent={branch} />)}
          >
            New branch
          </Button>
        )}
      </div>
      {showsDeleted ? (
        <DeletedBranches branches={deleted.filter(({ name }) => name.toLowerCase().includes(search.toLowerCase()))} />
      ) : (
        <>
          {lanes.length === 0 ? (
            <Empty icon={SearchX} title="No branch matches" />
          ) : (
            <Graph
              lanes={lanes}
              primaries={primaries}
              range={range}
              selected={branch}
              moment={moment}
              onSelect={({ id }, time) => {
                showMoment(time);
                setParameters({ branch: id, at: time === undefined ? '' : isoTime(time) }, { replace: true });
              }}
            />
          )}
          <TimePanel range={range} moment={moment} setMoment={showMoment} zoomIn={zoomIn} />
        </>
      )}
    </>
  );
}
