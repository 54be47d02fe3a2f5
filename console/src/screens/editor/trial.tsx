// "Try on a branch" runs statements in a new tab on a new, expiring branch, and shows what they changed there.

import { Button } from '@mantine/core';
import type { Diff, MergeRequest } from '../../api/changes';
import { change, request, withQuery } from '../../api/client';
import { type FollowedJob, stateOf, useOwnJob } from '../../api/jobs';
import { branchPath } from '../../api/queries';
import type { Branch } from '../../api/types';
import { useProjectScope } from '../../shell/scope';
import { confirmLoss, openDialog } from '../../ui/dialogs';
import { DAY, formatRelative, isoTime } from '../../ui/format';
import { Finished } from '../../ui/progress';
import { ActionButton } from '../../ui/states';
import { useStore } from '../../ui/store';
import { DiffView, DownloadSql, summarize } from '../diff/diff_view';
import { useLocalPlace } from '../diff/sections';
import { NewMergeRequestDialog } from '../merges/create';
import { Output } from './output';
import { offerOf } from './statement_log';
import { type Tab, type Workspace, sessionOf, showTab } from './workspace';

/** Creates the branch, and returns the new tab for it with its name. The tab has the text `sql`. */
export async function createTrial(workspace: Workspace, origin: Tab, sql: string) {
  const { projectId, branchId } = origin.target;
  const { branch } = await change<{ branch: Branch }>('POST', `projects/${projectId}/branches`, {
    branch: {
      name: `try-${Math.random().toString(36).slice(2, 8)}`,
      parent_id: branchId,
      expires_at: isoTime(Date.now() + DAY),
    },
    endpoints: [{ type: 'read_write' }],
  });
  const tab = workspace.addTab({ ...origin.target, branchId: branch.id }, sql);
  const trial = { branchId: branch.id, originTabId: origin.id };
  workspace.changeTab(tab.id, { trial });
  return { tab: { ...tab, trial }, branchName: branch.name };
}

export function TrialBar({ tab, workspace }: { tab: Tab; workspace: Workspace }) {
  const { branch, branches } = useProjectScope();
  const { phase, transaction } = useStore(sessionOf(tab).state);
  const parent = branches.find(({ id }) => id === branch.parent_id);
  if (!parent) return undefined;

  async function merge() {
    const { database, role } = tab.target;
    const path = withQuery(`projects/${branch.project_id}/merge_requests`, { branch_id: branch.id, limit: 100 });
    const mergedLsns = (await request<{ merge_requests: MergeRequest[] }>('GET', path)).merge_requests
      .filter((each) => each.status === 'merged' && each.kind === 'merge' && each.tables.length === 0)
      .filter((each) => each.source_branch_id === branch.id && each.target_branch_id === parent!.id)
      .filter((each) => each.database_name === database)
      .map((each) => each.source!.lsn);
    // After a reset or restore, it is unknown which of the statements the branch still has.
    const offer = branch.last_reset_at
      ? { sql: '', changesSchema: false, isIncomplete: true }
      : offerOf(tab.trial!.commits ?? [], database, mergedLsns);
    void openDialog(<NewMergeRequestDialog source={branch} database={database} role={role} offer={offer} />);
  }

  async function remove() {
    // The tab that takes over must be on the parent, and edited text must not be lost with this tab.
    const target = { ...tab.target, branchId: parent!.id };
    const origin = workspace.get().tabs.find(({ id }) => id === tab.trial!.originTabId);
    showTab(
      origin?.target.branchId === parent!.id && origin.sql === tab.sql ? origin : workspace.addTab(target, tab.sql),
    );
    workspace.closeTab(tab.id);
    await change('DELETE', branchPath(branch));
  }
  const discard = () =>
    confirmLoss({
      title: `Discard ${branch.name}?`,
      loss: `The branch is deleted with all changes that you have not merged. ${parent.name} stays as it is.`,
      submit: 'Discard the branch',
      action: remove,
    });

  return (
    <div className="transaction row" data-tone="info">
      <span className="grow">
        This tab runs on <b>{branch.name}</b>, a copy of <b>{parent.name}</b>.{' '}
        {branch.expires_at && `It expires ${formatRelative(branch.expires_at)}.`}
      </span>
      <Button size="compact-xs" onClick={discard}>
        Discard
      </Button>
      <ActionButton
        size="compact-xs"
        variant="filled"
        disabled={phase !== 'idle' || transaction !== 'idle'}
        action={merge}
      >
        Merge
      </ActionButton>
    </div>
  );
}

/** The output of a trial also has the tab Changes. Each run compares the branch with its merge base again. */
export function TrialOutput({ tab }: { tab: Tab }) {
  const { projectId, branchId, database, role } = tab.target;
  const session = sessionOf(tab);
  const { phase, runs, transaction } = useStore(session.state);
  const isRunning = phase === 'connecting' || phase === 'running';
  const body = { to: stateOf(branchId), database_name: database, role_name: role };
  const job = useOwnJob(projectId, 'diff', isRunning ? undefined : body, runs);
  return (
    <Output
      session={session}
      changes={<Changes projectId={projectId} job={job} isCommitted={transaction === 'idle'} />}
    />
  );
}

function Changes(props: { projectId: string; job: FollowedJob<Diff>; isCommitted: boolean }) {
  const { projectId, job } = props;
  const place = useLocalPlace();
  return (
    <Finished job={job} title="Comparing" restart={job.refetch}>
      {(diff) => (
        <>
          <div className="toolbar diff-summary" style={{ minHeight: 38, paddingBlock: 2 }}>
            <span className="grow strong" role="status">
              {summarize(diff)} {!props.isCommitted && 'The changes of the open transaction appear when you commit.'}
            </span>
            <DownloadSql projectId={projectId} diff={diff} />
          </div>
          <DiffView projectId={projectId} diff={diff} place={place} />
        </>
      )}
    </Finished>
  );
}
