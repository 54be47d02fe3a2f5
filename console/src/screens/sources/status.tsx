// What several screens show about a project's source.

import { Button } from '@mantine/core';
import { RadioTower } from 'lucide-react';
import { Link } from 'wouter';
import { ApiError } from '../../api/client';
import { useApi } from '../../api/queries';
import type { Branch, Source } from '../../api/types';
import { branchUrl } from '../../shell/scope';
import { openDialog } from '../../ui/dialogs';
import { formatBytes } from '../../ui/format';
import { Meter, Status } from '../../ui/layout';
import { Empty } from '../../ui/states';
import { CreateBranchDialog } from '../branches/create_branch';

export const MODES = { physical: 'Physical', logical: 'Logical' };

const STATES = {
  copying: ['info', 'Copying'],
  connecting: ['warn', 'Connecting'],
  following: ['good', 'Following'],
  paused: ['warn', 'Paused'],
  needs_copy: ['bad', 'Needs a new copy'],
  removing: ['warn', 'Being removed'],
  cut_over: ['neutral', 'Cut over'],
} as const;
const POLL_MS = 2000;

/** The query fails with the status 404 if the project follows no source. */
export const useSource = (projectId: string | undefined) =>
  useApi<{ source: Source }>(projectId && `projects/${projectId}/source`, {
    refetchInterval: ({ state }) => !isNotFound(state.error) && POLL_MS,
  });

export const isNotFound = (error: Error | null) => error instanceof ApiError && error.status === 404;

export function SourceState({ source }: { source: Source }) {
  const [tone, text] = STATES[source.state];
  return <Status tone={tone}>{text}</Status>;
}

/** A branch keeps `has_source` after a fork, a new copy or the removal of its source. */
export function FollowedBranchState({ branch }: { branch: Branch }) {
  const { data, error } = useSource(branch.project_id);
  if (isNotFound(error) || (data && data.source.branch_id !== branch.id))
    return <Status tone="neutral">No longer followed</Status>;
  if (error) return <Status tone="bad">Helium does not respond</Status>;
  return data && <SourceState source={data.source} />;
}

export function CopyProgress({ source: { copied_bytes: done = 0, copy_bytes: total = 0 } }: { source: Source }) {
  return (
    <div className="row" role="status">
      <Meter ratio={total && done / total} />
      <span className="dim small">
        {total ? `Copied ${formatBytes(done)} of ${formatBytes(Math.max(done, total))}` : 'Starting the copy'}
      </span>
    </div>
  );
}

export function FollowedBranchNotice({ branch }: { branch: Branch }) {
  return (
    <Empty
      icon={RadioTower}
      title="This branch has the data of an outside server"
      action={
        <>
          <Button variant="filled" onClick={() => openDialog(<CreateBranchDialog parent={branch} />)}>
            New branch
          </Button>
          <Button component={Link} href={branchUrl(branch, 'source')}>
            Show the source
          </Button>
        </>
      }
    >
      It is read-only. To connect an application, create a branch of it.
    </Empty>
  );
}
