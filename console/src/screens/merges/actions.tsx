// The buttons of a merge review. Approval and merge name the revision on the screen, so they apply to nothing else.

import { Button, Tooltip } from '@mantine/core';
import { Check, GitMerge, RefreshCw, Undo2 } from 'lucide-react';
import { useState } from 'react';
import type { MergeRequest } from '../../api/changes';
import { change } from '../../api/client';
import { useProjectScope } from '../../shell/scope';
import { FormDialog, confirmLoss, openDialog } from '../../ui/dialogs';
import { formatTime, plural } from '../../ui/format';
import { CodeBlock } from '../../ui/layout';
import { ActionButton } from '../../ui/states';
import { describeRequest, isBusy, isOpen, openMergeRequest, requestPath, sqlOf } from './requests';
import { AcceptedRisks, Locks } from './risks';

/** Says what the request waits for. */
function nextStep(request: MergeRequest, hasDrafts: boolean) {
  const { status, approval, target_branch_name: target } = request;
  if (status === 'merged') return `Merged by ${request.merged_by} at ${formatTime(request.merged_at ?? '')}.`;
  if (status === 'closed') return `This request is closed. It did not change ${target}.`;
  if (status === 'merging') return `All changes reach ${target} in one transaction.`;
  if (status === 'preparing') return `The rehearsal does not change ${target}.`;
  if (hasDrafts) return 'You have unsaved changes under Conflicts or Scripts.';
  if (status === 'conflicts')
    return request.conflict_count > 0
      ? 'Resolve the conflicts, and save your choices.'
      : 'The summary says what blocks this request. Fix that, and then click Update.';
  if (status === 'failed') return `The rehearsal failed, and ${target} is unchanged.`;
  if (approval.approved) return `The rehearsal succeeded. Approved by ${approval.approved_by}.`;
  return approval.required
    ? `The rehearsal succeeded. An admin must approve, because ${target} is protected.`
    : 'The rehearsal succeeded.';
}

export function Actions(props: { request: MergeRequest; hasDrafts: boolean; showSummary(): void }) {
  const { request, hasDrafts } = props;
  const { project, branch, isAdmin } = useProjectScope();
  const { revision, approval, target_branch_name: target } = request;
  const post = (action: string, body = {}) => change('POST', `${requestPath(project.id, request.id)}/${action}`, body);
  const isReady = request.status === 'ready' && !hasDrafts;
  const [firstRevision] = useState(revision);
  const verb = request.kind === 'merge' ? 'Merge' : 'Apply';

  /** The dialog keeps the revision that it shows. The server refuses it if the request has changed meanwhile. */
  function confirm(action: 'approve' | 'merge') {
    const { inserted = 0, updated = 0, deleted = 0 } = request.result?.totals ?? {};
    const scripts = sqlOf(request);
    void openDialog(
      <FormDialog
        title={action === 'merge' ? `${describeRequest(request)}?` : `Approve revision ${revision}?`}
        submit={action === 'merge' ? `${verb} now` : 'Approve'}
        wide
        onSubmit={() => post(action, { revision }).then(props.showSummary)}
      >
        {action === 'approve' && revision !== firstRevision && (
          <p role="alert">
            <b>This request has changed since you opened it at revision {firstRevision}. Read its changes again.</b>
          </p>
        )}
        <p>
          The rehearsal inserted {plural(inserted, 'row')}, updated {plural(updated, 'row')} and deleted{' '}
          {plural(deleted, 'row')}. {action === 'merge' ? 'Helium now does' : 'With your approval, any member can do'}{' '}
          the same on <b>{target}</b>, in one transaction. If a new conflict has appeared, nothing changes.
        </p>
        {request.migration && <p>The migration runs again on the target, where it can write other rows. Read it.</p>}
        <AcceptedRisks request={request} />
        {scripts && (
          <>
            <p>
              {request.migration
                ? `It runs this migration${request.with_rows || request.kind !== 'merge' ? ', and then merges the other rows' : ', and merges no other rows'}:`
                : 'It also runs this SQL:'}
            </p>
            <CodeBlock text={scripts} whole />
          </>
        )}
        <Locks request={request} />
      </FormDialog>,
    );
  }

  const close = () =>
    confirmLoss({
      title: 'Close this request?',
      loss: 'Its choices and its migration are lost, and it cannot be opened again. No branch changes.',
      submit: 'Close the request',
      action: () => post('close'),
    });

  return (
    <div className="row review-footer">
      <span className="grow dim">{nextStep(request, hasDrafts)}</span>
      {request.status === 'merged' && (
        <ActionButton
          leftSection={<Undo2 />}
          action={() => openMergeRequest(branch, { kind: 'revert_merge', merge_request_id: request.id })}
        >
          Undo this merge
        </ActionButton>
      )}
      {isOpen(request) && (
        <>
          <Button variant="subtle" color="red" disabled={request.status === 'merging'} onClick={close}>
            Close the request
          </Button>
          <Tooltip label="Rehearse again with the newest data of both sides">
            <span>
              <ActionButton leftSection={<RefreshCw />} disabled={isBusy(request)} action={() => post('update')}>
                Update
              </ActionButton>
            </span>
          </Tooltip>
          {isAdmin && approval.required && !approval.approved && (
            <Button leftSection={<Check />} disabled={!isReady} onClick={() => confirm('approve')}>
              Approve
            </Button>
          )}
          <Button
            variant="filled"
            leftSection={<GitMerge />}
            disabled={!isReady || (approval.required && !approval.approved)}
            onClick={() => confirm('merge')}
          >
            {verb}
          </Button>
        </>
      )}
    </div>
  );
}
