import { NativeSelect, TextInput } from '@mantine/core';
import { useInfiniteQuery } from '@tanstack/react-query';
import { RefreshCw, ScrollText, Search } from 'lucide-react';
import { request } from '../../api/client';
import { branchPath } from '../../api/queries';
import { useProjectScope } from '../../shell/scope';
import { formatTime } from '../../ui/format';
import { Card, IconButton, Tag } from '../../ui/layout';
import { Empty, LoadMore, Loaded } from '../../ui/states';
import { setParameters, useChoice, useParameters } from '../../ui/url';

interface LogRecord {
  timestamp: string;
  severity_text: string;
  severity_number: number;
  message: string;
}

const PERIODS = [
  { value: '1h', label: 'Last hour' },
  { value: '24h', label: 'Last 24 hours' },
  { value: '7d', label: 'Last 7 days' },
];
const SEVERITIES = [
  { value: 'trace', label: 'All messages' },
  { value: 'warn', label: 'Warnings and errors' },
  { value: 'error', label: 'Errors' },
];

// The numbers are OpenTelemetry's.
const toneOf = (severity: number) => (severity >= 17 ? 'bad' : severity >= 13 ? 'warn' : 'neutral');

export function Logs() {
  const { branch } = useProjectScope();
  const { search } = useParameters();
  const [since, setSince] = useChoice(
    'since',
    PERIODS.map(({ value }) => value),
  );
  const [severity, setSeverity] = useChoice(
    'severity',
    SEVERITIES.map(({ value }) => value),
  );
  const path = `${branchPath(branch)}/logs/query`;
  const filter = { since, minimum_severity: severity, body_contains: search, limit: 200 };
  const query = useInfiniteQuery({
    queryKey: ['api', path, filter],
    queryFn: ({ pageParam }) =>
      request<{ logs: LogRecord[]; next_cursor?: string }>('POST', path, { ...filter, cursor: pageParam || undefined }),
    initialPageParam: '',
    getNextPageParam: (page) => page.next_cursor || undefined,
  });
  const records = query.data?.pages.flatMap((page) => page.logs) ?? [];
  return (
    <Card>
      <form
        className="toolbar"
        onSubmit={(event) => {
          event.preventDefault();
          setParameters({ search: String(new FormData(event.currentTarget).get('search')) });
        }}
      >
        <TextInput
          className="grow"
          size="xs"
          name="search"
          aria-label="Search the log"
          placeholder="Type text and press Enter"
          leftSection={<Search />}
          defaultValue={search}
        />
        <NativeSelect
          size="xs"
          aria-label="Severity"
          data={SEVERITIES}
          value={severity}
          onChange={(event) => setSeverity(event.target.value)}
        />
        <NativeSelect
          size="xs"
          aria-label="Period"
          data={PERIODS}
          value={since}
          onChange={(event) => setSince(event.target.value)}
        />
        <IconButton icon={RefreshCw} label="Reload the log" onClick={() => query.refetch()} />
      </form>
      <Loaded query={query}>
        {() =>
          records.length === 0 ? (
            <Empty icon={ScrollText} title="No messages">
              Choose a longer period or a lower severity.
            </Empty>
          ) : (
            <div style={{ padding: '6px 0' }}>
              {records.map((record, index) => (
                <div key={index} className="log-line">
                  <code className="dim">{formatTime(record.timestamp)}</code>
                  <span>
                    <Tag tone={toneOf(record.severity_number)}>{record.severity_text}</Tag>
                  </span>
                  <pre>{record.message}</pre>
                </div>
              ))}
            </div>
          )
        }
      </Loaded>
      <LoadMore query={query} />
    </Card>
  );
}
