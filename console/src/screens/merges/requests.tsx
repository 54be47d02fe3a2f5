// What the screens of merge requests share.

import type { MergeRequest, Values } from '../../api/changes';
import { change } from '../../api/client';
import type { Branch } from '../../api/types';
import { branchUrl } from '../../shell/scope';
import { formatTime } from '../../ui/format';
import { Tag, type Tone } from '../../ui/layout';
import { navigate } from '../../ui/url';

const STATUSES: Record<MergeRequest['status'], [string, Tone]> = {
  preparing: ['Rehearsing', 'neutral'],
  conflicts: ['Conflicts', 'warn'],
  ready: ['Ready', 'info'],
  failed: ['Failed', 'bad'],
  merging: ['Merging', 'neutral'],
  merged: ['Merged', 'good'],
  closed: ['Closed', 'neutral'],
};

export const requestPath = (projectId: string, id: string) =>
  `projects/${projectId}/merge_requests/${encodeURIComponent(id)}`;

export const isBusy = ({ status }: MergeRequest) => status === 'preparing' || status === 'merging';
export const isOpen = ({ status }: MergeRequest) => status !== 'merged' && status !== 'closed';

export function StatusTag({ request }: { request: MergeRequest }) {
  // A failed script or a violated constraint has the status "conflicts" too.
  if (request.status === 'conflicts' && request.conflict_count === 0) return <Tag tone="bad">Blocked</Tag>;
  const [text, tone] = STATUSES[request.status];
  return <Tag tone={tone}>{text}</Tag>;
}

/** Says what the request does. Its author chooses the title, so the review shows this text in any case. */
export function describeRequest(request: MergeRequest) {
  const { target_branch_name: target } = request;
  const tables = request.tables.join(', ');
  switch (request.kind) {
    case 'merge':
      return `Merge ${request.schema_only ? 'the schema of ' : ''}${tables && `${tables} of `}${request.source_branch_name} into ${target}`;
    case 'restore_table':
      return `Restore ${tables} on ${target} to ${formatTime(request.timestamp ?? request.lsn ?? '')}`;
    case 'revert_transaction':
      return `Undo transaction ${request.xid} on ${target}`;
    case 'revert_merge':
      return `Undo a merge into ${target}`;
  }
}

/** Returns all SQL that the request runs besides writing rows. */
export const sqlOf = ({ result, migration, scripts }: MergeRequest) =>
  [...(result?.enum_values ?? []), migration, scripts?.before, scripts?.after].filter((sql) => sql?.trim()).join('\n');

export const describeKey = (key: Values | null) =>
  Object.entries(key ?? {})
    .map(([column, value]) => `${column} = ${value?.slice(0, 80) ?? 'NULL'}`)
    .join(', ');

/** The headings of a conflict's three versions of a row. For an undo, all three are states of one branch. */
export function sideNames(request: MergeRequest) {
  return request.kind === 'merge'
    ? { base: 'Merge base', target: request.target_branch_name, source: request.source_branch_name }
    : { base: 'After the change', target: 'the current row', source: 'the earlier row' };
}

/** Creates a merge request, and shows its review. Nothing changes until somebody confirms the merge there. */
export async function openMergeRequest(branch: Branch, body: object) {
  const path = `projects/${branch.project_id}/merge_requests`;
  const { merge_request } = await change<{ merge_request: MergeRequest }>('POST', path, body);
  navigate(branchUrl(branch, 'merge-requests', { request: merge_request.id }));
}
