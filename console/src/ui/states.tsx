// The empty, loading and error states of screens.

import { Button, type ButtonProps, Skeleton } from '@mantine/core';
import { CircleAlert, Lock, type LucideIcon } from 'lucide-react';
import { Component, type ReactNode, useState } from 'react';
import { ApiError } from '../api/client';
import { report } from './dialogs';
import { capitalize } from './format';

export function Empty(props: { icon: LucideIcon; title: string; children?: ReactNode; action?: ReactNode }) {
  return (
    <div className="empty">
      <div className="empty-icon">
        <props.icon />
      </div>
      <div className="strong">{props.title}</div>
      {props.children && <p className="dim">{props.children}</p>}
      {props.action && (
        <div className="row" style={{ marginTop: 8 }}>
          {props.action}
        </div>
      )}
    </div>
  );
}

export function Loading({ label = 'Loading' }: { label?: string }) {
  return (
    <div className="stack padded loading" role="status" aria-label={label}>
      {[70, 90, 55].map((width) => (
        <Skeleton key={width} height={12} width={`${width}%`} maw={width * 6} />
      ))}
      {label !== 'Loading' && <span className="dim small">{label}…</span>}
    </div>
  );
}

export function Failure({ error, retry }: { error: Error; retry?: () => void }) {
  const status = error instanceof ApiError ? error.status : undefined;
  if (status === 403)
    return (
      <Empty icon={Lock} title="You do not have access">
        {capitalize(error.message)}
      </Empty>
    );
  return (
    <div className="fill" role="alert">
      <Empty
        icon={CircleAlert}
        title={status === 404 ? 'Not found' : 'This could not be loaded'}
        action={retry && <Button onClick={retry}>Try again</Button>}
      >
        {capitalize(error.message)}
        {error instanceof ApiError && error.status >= 500 && error.requestId && (
          <>
            <br />
            <code>Request {error.requestId}</code>
          </>
        )}
      </Empty>
    </div>
  );
}

interface Query<T> {
  data: T | undefined;
  error: Error | null;
  refetch(): unknown;
}

/** Shows the data of a query, or else its loading or error state. If a refresh fails, the earlier data stays. */
export function Loaded<T>({
  query,
  label,
  children,
}: {
  query: Query<T>;
  label?: string;
  children(data: T): ReactNode;
}) {
  const isRefused =
    query.error !== null &&
    !(query.error instanceof ApiError && (query.error.status === 0 || query.error.status >= 429));
  if (query.data !== undefined && !isRefused) return children(query.data);
  return query.error ? <Failure error={query.error} retry={() => query.refetch()} /> : <Loading label={label} />;
}

export function LoadMore({
  query,
}: {
  query: { hasNextPage: boolean; isFetchingNextPage: boolean; fetchNextPage(): unknown };
}) {
  return (
    query.hasNextPage && (
      <div className="statusbar">
        <Button variant="subtle" loading={query.isFetchingNextPage} onClick={() => query.fetchNextPage()}>
          Load more
        </Button>
      </div>
    )
  );
}

/** Catches the failure of a screen. After an upgrade of Helium, the script of a screen can no longer be loaded. */
export class ErrorBoundary extends Component<{ children: ReactNode }, { error?: Error }> {
  state: { error?: Error } = {};

  static getDerivedStateFromError = (error: Error) => ({ error });

  render() {
    return this.state.error ? (
      <Failure error={this.state.error} retry={() => location.reload()} />
    ) : (
      this.props.children
    );
  }
}

/** A button that shows the progress of its action, and reports its failure. */
export function ActionButton({ action, ...button }: ButtonProps & { action(): Promise<unknown> }) {
  const [isPending, setPending] = useState(false);
  function run() {
    setPending(true);
    void report(action()).finally(() => setPending(false));
  }
  return <Button {...button} loading={isPending} onClick={run} />;
}
