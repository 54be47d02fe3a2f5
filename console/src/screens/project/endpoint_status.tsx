import { REFRESH_MS, endpointPath, useApi } from '../../api/queries';
import type { Endpoint } from '../../api/types';
import { capitalize, formatDuration, formatRelative } from '../../ui/format';
import { Status, type Tone } from '../../ui/layout';

const DEFAULT_SUSPEND_SECONDS = 300;

export function endpointState(endpoint: Endpoint | undefined): { tone: Tone; text: string } {
  if (!endpoint) return { tone: 'neutral', text: 'No endpoint' };
  if (endpoint.disabled) return { tone: 'warn', text: 'Disabled' };
  if (endpoint.current_state === 'init') return { tone: 'info', text: 'Starting' };
  return endpoint.current_state === 'active'
    ? { tone: 'good', text: 'Running' }
    : { tone: 'neutral', text: 'Suspended' };
}

export function EndpointStatus({ endpoint }: { endpoint: Endpoint | undefined }) {
  const { tone, text } = endpointState(endpoint);
  return <Status tone={tone}>{text}</Status>;
}

export const formatSuspendTimeout = (seconds: number) =>
  seconds < 0 ? 'Never' : `After ${formatDuration((seconds || DEFAULT_SUSPEND_SECONDS) * 1000)} idle`;

/** Says what keeps an endpoint awake, or when it will suspend. */
export function AwakeReason({ endpoint }: { endpoint: Endpoint }) {
  const isRunning = endpoint.current_state === 'active';
  const details = useApi<{ endpoint: Endpoint }>(isRunning ? endpointPath(endpoint) : undefined, {
    refetchInterval: REFRESH_MS,
  }).data?.endpoint;
  if (!isRunning)
    return <span className="dim">{endpoint.disabled ? 'It refuses connections' : 'The next connection wakes it'}</span>;
  if (endpoint.suspend_timeout_seconds < 0) return 'It is set to never suspend';
  if (details?.keeps_awake?.length) return capitalize(details.keeps_awake.join(', '));
  if (!details?.last_active) return null;
  const suspendsAt =
    Date.parse(details.last_active) + (endpoint.suspend_timeout_seconds || DEFAULT_SUSPEND_SECONDS) * 1000;
  return <span className="dim">Nothing. It suspends {formatRelative(Math.max(suspendsAt, Date.now() + 5000))}</span>;
}
