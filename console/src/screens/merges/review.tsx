// The review of one merge request: the result of its rehearsal, its conflicts, scripts and diff, and its actions.

import { ArrowLeft, ClipboardCheck, Diff as DiffIcon, Equal, FileCode, TriangleAlert } from 'lucide-react';
import { useEffect, useState } from 'react';
import type { MergeRequest } from '../../api/changes';
import { change, queryClient } from '../../api/client';
import { useJob } from '../../api/jobs';
import { REFRESH_MS, useApi } from '../../api/queries';
import { branchUrl, useProjectScope } from '../../shell/scope';
import { capitalize, formatCount } from '../../ui/format';
import { Ago, IconButton, Note, Tag } from '../../ui/layout';
import { Finished, ProgressLine } from '../../ui/progress';
import { Loaded } from '../../ui/states';
import { navigate } from '../../ui/url';
import { DownloadSql, diffSections, hasChanges } from '../diff/diff_view';
import { type Section, Sections, usePlaceInUrl } from '../diff/sections';
import { Actions } from './actions';
import { Conflicts, type Drafts } from './conflicts';
import { EqualChanges } from './equal_changes';
import { StatusTag, describeRequest, isBusy, isOpen, requestPath } from './requests';
import { AcceptButton } from './risks';
import { type ScriptDraft, Scripts } from './scripts';
import { MergeSummary } from './summary';

const POLL_MS = 400;

export function Review({ id }: { id: string }) {
  const { project } = useProjectScope();
  const query = useApi<{ merge_request: MergeRequest }>(requestPath(project.id, id), {
    staleTime: 0,
    refetchInterval: ({ state }) =>
      state.data && !state.error && isBusy(state.data.merge_request) ? POLL_MS : REFRESH_MS,
  });
  return (
    <>
      {!query.data && <h1 className="hidden">Merge request</h1>}
      <Loaded query={query}>{({ merge_request }) => <Request request={merge_request} />}</Loaded>
    </>
  );
}

function Request({ request }: { request: MergeRequest }) {
  const { project, branch } = useProjectScope();
  const path = requestPath(project.id, request.id);
  const job = useJob(project.id, 'diff', request.diff_id);
  const diff = job.data?.status === 'finished' ? job.data : undefined;
  const place = usePlaceInUrl();
  // The drafts are kept here, so that the user can look at other sections before saving them.
  const drafts = useState<Drafts>({});
  const scriptDraft = useState<ScriptDraft>();

  // The merge has made the rows and the catalogs that other screens remember out of date.
  useEffect(() => {
    if (request.status === 'merged') queryClient.removeQueries({ queryKey: ['sql'] });
  }, [request.status]);

  const totals = request.result?.totals;
  const conflictCount = Math.max(totals?.conflicts ?? 0, request.conflict_count);
  const unresolved = request.conflict_count;
  const problems = request.result?.problems ?? [];
  const problemCount = problems.filter(({ kind }) => kind !== 'conflicts').length;
  const { before = '', after = '' } = request.scripts ?? {};
  const scriptCount = [request.migration, before, after].filter((script) => script?.trim()).length;
  const sections: Section[] = [
    {
      id: 'summary',
      group: 'Review',
      title: 'Summary',
      icon: ClipboardCheck,
      badge: problemCount > 0 && <Tag tone="bad">{problemCount}</Tag>,
      content: () => <MergeSummary request={request} />,
    },
  ];
  if (conflictCount > 0 && isOpen(request))
    sections.push({
      id: 'conflicts',
      group: 'Review',
      title: 'Conflicts',
      icon: TriangleAlert,
      badge: unresolved > 0 ? <Tag tone="warn">{formatCount(unresolved)}</Tag> : <Tag tone="good">Resolved</Tag>,
      content: (pages) => <Conflicts request={request} pages={pages} drafts={drafts} />,
    });
  if (totals?.equal && isOpen(request) && !isBusy(request))
    sections.push({
      id: 'equal-changes',
      group: 'Review',
      title: 'Auto-resolved',
      icon: Equal,
      badge: <span className="dim small">{formatCount(totals.equal)}</span>,
      content: (pages) => <EqualChanges request={request} pages={pages} />,
    });
  sections.push({
    id: 'scripts',
    group: 'Review',
    title: 'Scripts',
    icon: FileCode,
    badge: scriptCount > 0 && <span className="dim small">{scriptCount}</span>,
    content: () => <Scripts request={request} draft={scriptDraft} />,
  });
  if (diff) sections.push(...diffSections(project.id, diff));
  else if (request.diff_id)
    sections.push({
      id: 'diff',
      group: 'Changes',
      title: 'Diff',
      icon: DiffIcon,
      content: () => (
        <Finished job={job} title="Comparing">
          {() => null}
        </Finished>
      ),
    });

  const hasDrafts = Object.keys(drafts[0]).length > 0 || scriptDraft[0] !== undefined;
  // The error of a blocked request repeats the first problem, which the summary shows with its details.
  const isErrorRepeated = request.status === 'conflicts' && problems.length > 0;
  return (
    <>
      <div className="toolbar review-header">
        <IconButton
          icon={ArrowLeft}
          label="All merge requests"
          onClick={() => navigate(branchUrl(branch, 'merge-requests'))}
        />
        <div className="grow">
          <div className="row">
            <h1 className="truncate">{request.title || describeRequest(request)}</h1>
            <span role="status" aria-label="State of the request" className="row">
              <StatusTag request={request} />
            </span>
          </div>
          <div className="dim small">
            {request.title && `${describeRequest(request)} · `}
            {request.migration && 'With a migration · '}
            Database {request.database_name} as {request.role_name} · Opened by {request.created_by}{' '}
            <Ago time={request.created_at} /> · Revision {request.revision}
          </div>
        </div>
        {diff && hasChanges(diff) && <DownloadSql projectId={project.id} diff={diff} />}
      </div>
      {isBusy(request) && (
        <ProgressLine
          title={request.status === 'merging' ? 'Merging' : 'Rehearsing'}
          progress={request.progress}
          cancel={() => change('POST', `${path}/cancel`, {})}
        />
      )}
      {request.error && !isBusy(request) && isOpen(request) && !isErrorRepeated && (
        <div className="review-note" tabIndex={0}>
          <Note tone="bad">
            <div>{capitalize(request.error.message)}</div>
            {request.error.message.includes('--accept unclear-base') && (
              <AcceptButton request={request} kind="unclear_base" />
            )}
          </Note>
        </div>
      )}
      <Sections sections={sections} place={place} fallback={unresolved > 0 ? 'conflicts' : undefined} />
      <Actions request={request} hasDrafts={hasDrafts} showSummary={() => place[1]({ section: '', cursors: [] })} />
    </>
  );
}
