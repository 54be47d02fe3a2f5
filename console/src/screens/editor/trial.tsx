// "Try on a branch" runs statements in a new tab on a new, expiring branch, and shows what they changed there.

import { Button } from '@mantine/core';
import type { Diff } from '../../api/changes';
import { change } from '../../api/client';
import { type FollowedJob, stateOf, useOwnJob } from '../../api/jobs';
import { branchPath } from '../../api/queries';
import type { Branch } from '../../api/types';
import { useProjectScope } from '../../shell/scope';
import { confirmLoss } from '../../ui/dialogs';
import { DAY, formatRelative, isoTime } from '../../ui/format';
import { Finished } from '../../ui/progress';
import { ActionButton } from '../../ui/states';
import { useStore } from '../../ui/store';
import { DiffView, DownloadSql, summarize } from '../diff/diff_view';
import { useLocalPlace } from '../diff/sections';
import { openMergeRequest } from '../merges/requests';
import { Output } from './output';
import { type Tab, type Workspace, sessionOf, showTab } from './workspace';

/** A tab stops being a trial when the user moves it to another branch or into the past. */
export const isTrial = ({ trial, target }: Tab) => trial?.branchId === target.branchId && target.at === '';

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
  workspace.changeTab(tab.id, { trial: { branchId: branch.id, originTabId: origin.id } });
  return { tab, branchName: branch.name };
}

export function TrialBar({ tab, workspace }: { tab: Tab; workspace: Workspace }) {
  const { branch, branches } = useProjectScope();
  const { phase, transaction } = useStore(sessionOf(tab).state);
  const parent = branches.find(({ id }) => id === branch.parent_id);
  if (!parent) return undefined;

  const merge = () =>
    openMergeRequest(branch, {
      source_branch_id: branch.id,
      database_name: tab.target.database,
      role_name: tab.target.role,
    });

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
