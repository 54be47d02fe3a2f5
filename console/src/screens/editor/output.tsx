// Shows the results, plans, messages and the error of a tab's last run.

import { Button, Loader } from '@mantine/core';
import { CircleCheck, Download } from 'lucide-react';
import { type ReactNode, useEffect, useMemo, useState } from 'react';
import type { Notice } from '../../postgres/protocol';
import { MODIFIER_KEY } from '../../shell/navigation';
import { formatCount, formatDuration, plural } from '../../ui/format';
import { Grid } from '../../ui/grid';
import { Note, Tabs, Tag } from '../../ui/layout';
import { Empty } from '../../ui/states';
import { useStore } from '../../ui/store';
import { PlanView } from './plan_view';
import { saveCsv } from './save_csv';
import { type Result, type TabSession, exportSource } from './tab_session';

const SHORTCUTS = [
  ['Run the selection or everything', 'Enter'],
  ['Run the statement at the cursor', 'Shift Enter'],
  ['Explain the statement', 'E'],
  ['Save the query', 'S'],
];

/** `changes` is the content of the tab Changes, which only a trial has. */
export function Output({ session, changes }: { session: TabSession; changes?: ReactNode }) {
  const { phase, results, messages, error, warning, runs } = useStore(session.state);
  const [choice, setChoice] = useState({ runs, tab: '' });

  if (phase === 'connecting' || phase === 'running') {
    return (
      <div className="empty dim" role="status">
        <Loader size="xs" color="var(--glow)" />
        {phase === 'connecting' ? 'Connecting…' : 'Running…'}
        <Elapsed since={session.startedAt} />
      </div>
    );
  }
  if (runs === 0 && !changes) {
    return (
      <div className="empty">
        <dl className="shortcuts">
          {SHORTCUTS.map(([title, keys]) => (
            <div key={title}>
              <dt className="dim">{title}</dt>
              <dd>
                <kbd>
                  {MODIFIER_KEY} {keys}
                </kbd>
              </dd>
            </div>
          ))}
        </dl>
      </div>
    );
  }

  const tabs = results.map((result, index): [string, string] => [
    String(result.id),
    `${result.plan ? 'Plan' : 'Result'}${results.length > 1 ? ` ${index + 1}` : ''}`,
  ]);
  if (changes) tabs.push(['changes', 'Changes']);
  const noticeCount = messages.filter(({ severity }) => severity !== 'OK').length;
  const tab =
    (choice.runs === runs && choice.tab) || (tabs.at(changes && results.length > 0 ? -2 : -1)?.[0] ?? 'messages');
  const result = results.find(({ id }) => String(id) === tab);
  const isOnlyError = !changes && error !== undefined && messages.length === 1 && results.length === 0;
  return (
    <section className="fill" aria-label="Output">
      {warning && (
        <div className="output-note">
          <Note tone="warn">{warning}</Note>
        </div>
      )}
      {error && (
        <div className="output-note" tabIndex={0}>
          <Note tone="bad">
            <NoticeText notice={error.notice} />
          </Note>
        </div>
      )}
      {!isOnlyError && (
        <Tabs
          inset
          label="Output"
          value={tab}
          onChange={(next) => setChoice({ runs, tab: next })}
          tabs={[...tabs, ['messages', noticeCount ? `Messages (${noticeCount})` : 'Messages']]}
        />
      )}
      {tab === 'changes' ? (
        changes
      ) : result ? (
        <ResultView key={result.id} result={result} session={session} />
      ) : (
        !isOnlyError && <Messages messages={messages} />
      )}
    </section>
  );
}

function Elapsed({ since }: { since: number }) {
  const [now, setNow] = useState(Date.now);
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now()), 1000);
    return () => clearInterval(timer);
  }, []);
  const seconds = Math.floor((now - since) / 1000);
  return (
    <span className="small" aria-hidden="true" style={{ visibility: seconds < 1 ? 'hidden' : undefined }}>
      {Math.floor(seconds / 60)}:{String(seconds % 60).padStart(2, '0')}
    </span>
  );
}

function NoticeText({ notice }: { notice: Notice }) {
  return (
    <>
      <div className="strong">
        {notice.message} {notice.code && <code className="dim">{notice.code}</code>}
      </div>
      {[notice.detail, notice.hint, notice.context].filter(Boolean).map((text, index) => (
        <div key={index} className="notice-detail">
          {text}
        </div>
      ))}
    </>
  );
}

function Messages({ messages }: { messages: Notice[] }) {
  const [first] = messages;
  if (messages.length === 1 && first?.severity === 'OK')
    return (
      <Empty icon={CircleCheck} title={first.message}>
        The statement succeeded.
      </Empty>
    );
  return (
    <div className="scroll" tabIndex={0}>
      {messages.map((notice, index) => (
        <div key={index} className="message">
          <span>
            <Tag
              tone={({ OK: 'good', ERROR: 'bad', FATAL: 'bad', WARNING: 'warn' } as const)[notice.severity] ?? 'info'}
            >
              {notice.severity}
            </Tag>
          </span>
          {notice.severity === 'OK' ? (
            <div className="row">
              <span className="strong nowrap">{notice.message}</span>
              <code className="dim truncate">{notice.detail}</code>
            </div>
          ) : (
            <div>
              <NoticeText notice={notice} />
            </div>
          )}
        </div>
      ))}
    </div>
  );
}

function ResultView({ result, session }: { result: Result; session: TabSession }) {
  if (result.plan) return <PlanView plan={result.plan} />;
  if (!result.columns)
    return (
      <pre className="scroll padded" tabIndex={0}>
        {result.text}
      </pre>
    );
  return <Rows result={result} session={session} />;
}

function Rows({ result, session }: { result: Result; session: TabSession }) {
  const { phase } = useStore(session.state);
  const { rowCount, cursor } = result;
  const shown = result.rows.length;
  const rows = useMemo(
    () => result.rows.map((values, index) => ({ id: String(index), number: index + 1, values })),
    [shown],
  );
  const canFetch = cursor === 'open' && session.canFetch;
  const source = exportSource(result);

  async function exportCsv() {
    const file = await session.exportCsv(result);
    if (file) saveCsv(file);
  }

  let summary = `First ${plural(shown, 'row')}`;
  if (cursor === 'finished')
    summary = shown === rowCount ? plural(shown, 'row') : `First ${formatCount(shown)} of ${plural(rowCount, 'row')}`;
  return (
    <>
      <Grid columns={result.columns!} rows={rows} onScrollToEnd={canFetch ? () => session.fetchPage() : undefined} />
      <div className="statusbar">
        <span role="status">
          {summary} · {formatDuration(result.durationMs)}
          {result.tag !== 'SELECT' && ` · ${result.tag}`}
        </span>
        {canFetch && (
          <Button variant="subtle" disabled={phase !== 'idle'} onClick={() => session.fetchPage()}>
            Load more
          </Button>
        )}
        {cursor === 'closed' && <span>The cursor is closed. Run the query again for more rows.</span>}
        <div className="grow" />
        <Button variant="subtle" leftSection={<Download />} loading={phase === 'fetching'} onClick={exportCsv}>
          {source === 'partial'
            ? `Export these ${formatCount(shown)} rows`
            : source === 'new run'
              ? 'Run again and export CSV'
              : 'Export CSV'}
        </Button>
      </div>
    </>
  );
}
