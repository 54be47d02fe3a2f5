import { useQuery } from '@tanstack/react-query';
import { request, withQuery } from '../../api/client';
import { branchPath } from '../../api/queries';
import type { Branch, History } from '../../api/types';
import { isoTime } from '../../ui/format';

/** Reads the write activity of a branch from storage, which wakes no endpoint. Without `to`, it ends now. */
export function useHistory(branch: Branch, range: { from: number; to?: number }, buckets: number) {
  const path = withQuery(`${branchPath(branch)}/history`, {
    from: isoTime(range.from),
    to: range.to && isoTime(range.to),
    buckets,
  });
  return useQuery({
    queryKey: ['api', branch.id, path],
    queryFn: () => request<History>('GET', path),
    placeholderData: (previous, query) => (query?.queryKey[1] === branch.id ? previous : undefined),
    gcTime: 30_000,
  });
}

/** Returns the buckets that have writes, with their times in milliseconds since 1970. */
export function writesOf(history: History | undefined) {
  return (history?.buckets ?? [])
    .map(({ time, wal_bytes }, index, all) => ({
      from: Date.parse(time),
      to: Date.parse(all[index + 1]?.time ?? history!.to),
      bytes: wal_bytes,
    }))
    .filter(({ bytes }) => bytes > 0);
}
