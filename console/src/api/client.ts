// Sends requests to Helium's HTTP API (docs/reference/api.md) on the console's own origin.

import { QueryClient } from '@tanstack/react-query';
import { Store } from '../ui/store';
import type { Operation } from './types';

const TOKEN_KEY = 'helium.token';
const OPERATION_POLL_MS = 200;

/** The token that accompanies the session cookie, or null if nobody is signed in. */
export const token = new Store(localStorage.getItem(TOKEN_KEY));

export function setToken(value: string | null) {
  if (value === null) localStorage.removeItem(TOKEN_KEY);
  else localStorage.setItem(TOKEN_KEY, value);
  token.set(value);
}

// Another browser tab signed in or out. A reload ends this tab's SQL sessions and drops the previous user's data.
addEventListener('storage', (event) => event.key === TOKEN_KEY && location.reload());

export class ApiError extends Error {
  /** `status` is 0 if there was no response. */
  constructor(
    readonly status: number,
    message: string,
    readonly requestId?: string,
  ) {
    super(message);
  }
}

export type Method = 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';

export async function request<T>(method: Method, path: string, body?: unknown): Promise<T> {
  const sentToken = token.get();
  const response = await fetch(`/api/v2/${path}`, {
    method,
    headers: { 'Content-Type': 'application/json', ...(sentToken && { 'X-Helium-Token': sentToken }) },
    body: body === undefined ? undefined : JSON.stringify(body),
  }).catch(() => {
    throw new ApiError(0, 'Helium does not respond. Check your network, or run `helium status` on the server.');
  });
  const content = await response.json().catch(() => undefined);
  if (response.ok) return content;
  const isSignInStep = /^console\/(sign_in|sso|invitation)/.test(path);
  if (response.status === 401 && !isSignInStep && sentToken !== null && sentToken === token.get()) {
    setToken(null);
    location.reload();
  }
  throw new ApiError(
    response.status,
    content?.message ?? `The request failed with status ${response.status}.`,
    content?.request_id,
  );
}

/** Throws the error of an operation that fails. */
export async function waitForOperations(operations: Operation[]) {
  for (let operation of operations) {
    while (operation.status === 'running') {
      await new Promise((resolve) => setTimeout(resolve, OPERATION_POLL_MS));
      const operationPath = `projects/${operation.project_id}/operations/${operation.id}`;
      // The operations of a deleted project are not visible.
      const polled = await request<{ operation: Operation }>('GET', operationPath).catch((error: ApiError) => {
        if (error.status !== 404) throw error;
      });
      if (!polled) break;
      operation = polled.operation;
    }
    if (operation.status === 'failed') throw new Error(operation.error ?? `The operation ${operation.action} failed.`);
  }
}

/** Sends a change, waits for its operations, and reloads what the screen shows. */
export async function change<T = unknown>(method: Method, path: string, body?: unknown): Promise<T> {
  try {
    const response = await request<(T & { operations?: Operation[] }) | undefined>(method, path, body);

    await waitForOperations(response?.operations ?? []);
    return response as T;
  } finally {
    await queryClient.invalidateQueries({ queryKey: ['api'] });
  }
}

/** Appends the parameters that have a value to `path`. */
export function withQuery(path: string, parameters: Record<string, string | number | boolean | undefined>) {
  const present = Object.entries(parameters).filter(([, value]) => value !== undefined && value !== '');
  const query = new URLSearchParams(present.map(([name, value]) => [name, String(value)])).toString();
  return query ? `${path}?${query}` : path;
}

export const queryClient = new QueryClient({
  defaultOptions: {
    // A console on localhost works while the browser reports that it is offline.
    queries: { networkMode: 'always', retry: false, staleTime: 2000 },
    mutations: { networkMode: 'always' },
  },
});

// A query whose key starts with "sql" wakes an endpoint, so only an action of the user may repeat it.
queryClient.setQueryDefaults(['sql'], { refetchOnWindowFocus: false, refetchOnReconnect: false });
