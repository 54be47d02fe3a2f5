// Hooks that follow diffs and row histories. These jobs read from computes of their own, and wake no endpoint.

import { useEffect, useState } from 'react';
import { isLsn } from '../postgres/sessions';
import { change, request } from './client';
import type { Diff, RowHistory, StateRequest } from './changes';
import { REFRESH_MS, useApi } from './queries';

interface Jobs {
  diff: Diff;
  row_history: RowHistory;
}
type Kind = keyof Jobs;

const COLLECTIONS = { diff: 'diffs', row_history: 'row_histories' };
const POLL_MS = 100;

export interface FollowedJob<T> {
  data: T | undefined;
  error: Error | null;
  /** Tries again after an error. */
  refetch(): unknown;
  cancel(): Promise<unknown>;
}

/** `at` is a time in RFC 3339 format or an LSN, or empty for the present. */
export const momentOf = (at = '') => (at === '' ? {} : isLsn(at) ? { lsn: at } : { timestamp: at });
export const stateOf = (branchId: string, at?: string): StateRequest => ({ branch_id: branchId, ...momentOf(at) });

export const jobPath = (projectId: string, kind: Kind, id: string) =>
  `projects/${projectId}/${COLLECTIONS[kind]}/${encodeURIComponent(id)}`;

/** Returns the id of the new job. */
export async function startJob<K extends Kind>(projectId: string, kind: K, body: object) {
  return (await request<Pick<Jobs, K>>('POST', `projects/${projectId}/${COLLECTIONS[kind]}`, body))[kind].id;
}

/** Reads a job until it has ended. The server holds each request for up to a second. */
export function useJob<K extends Kind>(projectId: string, kind: K, id: string | undefined): FollowedJob<Jobs[K]> {
  const path = id && jobPath(projectId, kind, id);
  const { data, error, refetch } = useApi<Pick<Jobs, K>>(path && `${path}?wait=1`, {
    staleTime: Infinity,
    refetchInterval: ({ state }) => state.data?.[kind].status === 'running' && (state.error ? REFRESH_MS : POLL_MS),
  });
  return { data: data?.[kind], error, refetch, cancel: () => change('DELETE', path!) };
}

/**
 * Starts a job for the calling component, and deletes it when the component disappears. A new `body` or `version`
 * starts a new job, and so does refetch(). Without a `body`, no job runs.
 */
export function useOwnJob<K extends Kind>(projectId: string, kind: K, body: object | undefined, version = 0) {
  const [attempt, setAttempt] = useState(0);
  const key = JSON.stringify([projectId, body, version, attempt]);
  const [started, setStarted] = useState<{ key: string; id?: string; error?: Error }>();
  useEffect(() => {
    if (!body) return;
    let isWanted = true;
    const creation = startJob(projectId, kind, body);
    creation.then(
      (id) => isWanted && setStarted({ key, id }),
      (error) => isWanted && setStarted({ key, error }),
    );
    return () => {
      isWanted = false;
      setStarted(undefined);
      // If this request fails, the server deletes the job after a day.
      creation.then((id) => request('DELETE', jobPath(projectId, kind, id))).catch(() => {});
    };
  }, [key]);
  const current = started?.key === key ? started : undefined;
  const job = useJob(projectId, kind, current?.id);
  return { ...job, error: current?.error ?? job.error, refetch: () => setAttempt(attempt + 1) };
}
