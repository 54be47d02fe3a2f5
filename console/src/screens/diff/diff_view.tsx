// Shows a finished diff: its schema changes, rows and sequences, and what it did not compare.

import { Button } from '@mantine/core';
import { Braces, Download, Equal, EyeOff, Hash, Table2, X } from 'lucide-react';
import { useEffect, useRef, useState } from 'react';
import type { Diff } from '../../api/changes';
import { request, withQuery } from '../../api/client';
import { jobPath } from '../../api/jobs';
import { report } from '../../ui/dialogs';
import { download } from '../../ui/download';
import { capitalize, formatBytes, formatCount, plural } from '../../ui/format';
import { List } from '../../ui/layout';
import { Empty } from '../../ui/states';
import { ChangedRows } from './changed_rows';
import { SchemaChanges } from './schema_changes';
import { type PlaceState, type Section, Sections } from './sections';
import { Counts, ValueChange } from './values';

export const hasChanges = (diff: Diff) => diff.schema_changes.length + diff.tables.length + diff.sequences.length > 0;

/** Returns a sentence such as "2 rows added, 1 row removed, 1 schema change." */
export function summarize({ summary, sequences }: Diff) {
  const parts = [
    summary.rows_added && `${plural(summary.rows_added, 'row')} added`,
    summary.rows_changed && `${plural(summary.rows_changed, 'row')} changed`,
    summary.rows_removed && `${plural(summary.rows_removed, 'row')} removed`,
    summary.schema_changes && plural(summary.schema_changes, 'schema change'),
    sequences.length && `${plural(sequences.length, 'sequence')} changed`,
  ].filter(Boolean);
  const omitted = summary.not_compared ? ` ${plural(summary.not_compared, 'object')} not compared.` : '';
  return `${parts.join(', ') || 'No differences'}.${omitted}`;
}

export function diffSections(projectId: string, diff: Diff): Section[] {
  const path = jobPath(projectId, 'diff', diff.id);
  const count = (items: unknown[]) => <span className="dim small">{formatCount(items.length)}</span>;
  const sections: (Section | false)[] = [
    !hasChanges(diff) && {
      id: 'equal',
      group: 'Changes',
      title: 'None',
      icon: Equal,
      content: () => (
        <Empty icon={Equal} title="No differences">
          The two states are equal in everything that was compared.
        </Empty>
      ),
    },
    diff.schema_changes.length > 0 && {
      id: 'schema',
      group: 'Changes',
      title: 'Schema',
      icon: Braces,
      badge: count(diff.schema_changes),
      content: (pages) => <SchemaChanges changes={diff.schema_changes} pages={pages} />,
    },
    ...diff.tables.map((table): Section => ({
      id: `table-${table.id}`,
      group: 'Changes',
      title: table.name.replace(/^public\./, ''),
      icon: Table2,
      badge: <Counts counts={table} />,
      content: (pages) => <ChangedRows path={path} table={table} pages={pages} />,
    })),
    diff.sequences.length > 0 && {
      id: 'sequences',
      group: 'Changes',
      title: 'Sequences',
      icon: Hash,
      badge: count(diff.sequences),
      content: () => (
        <List
          items={diff.sequences}
          columns={[
            { title: 'Sequence', cell: ({ name }) => <code>{name}</code> },
            {
              title: 'Last value',
              cell: ({ name, old_value, new_value }) => (
                <code className="value-change">
                  <ValueChange column={name} from={old_value ?? undefined} to={new_value ?? undefined} />
                </code>
              ),
            },
          ]}
        />
      ),
    },
    diff.not_compared.length > 0 && {
      id: 'not-compared',
      group: 'Left out',
      title: 'Not compared',
      icon: EyeOff,
      badge: count(diff.not_compared),
      content: () => (
        <List
          items={diff.not_compared}
          columns={[
            { title: 'Object', cell: ({ name }) => <code>{name}</code> },
            { title: 'Kind', cell: ({ kind }) => capitalize(kind.replaceAll('_', ' ')) },
            { title: 'Reason', cell: ({ reason }) => capitalize(reason) },
          ]}
        />
      ),
    },
  ];
  return sections.filter((section) => section !== false);
}

export function DiffView({ projectId, diff, place }: { projectId: string; diff: Diff; place: PlaceState }) {
  return <Sections sections={diffSections(projectId, diff)} place={place} />;
}

/** Saves the script that turns the diff's first state into its second. A second click stops the download. */
export function DownloadSql({ projectId, diff }: { projectId: string; diff: Diff }) {
  const [size, setSize] = useState<number>();
  const attempt = useRef(0);
  function stop() {
    attempt.current++;
    setSize(undefined);
  }
  useEffect(() => stop, [diff.id]);

  async function save() {
    const own = ++attempt.current;
    const parts: Blob[] = [];
    setSize(0);
    try {
      let cursor: string | undefined;
      do {
        const path = withQuery(`${jobPath(projectId, 'diff', diff.id)}/sql`, { cursor });
        const page = await request<{ sql: string; pagination?: { next?: string } }>('GET', path);
        if (own !== attempt.current) return;
        parts.push(new Blob([page.sql]));
        setSize(parts.reduce((sum, part) => sum + part.size, 0));
        cursor = page.pagination?.next;
      } while (cursor);
      download(`${diff.id}.sql`, parts, 'application/sql');
    } finally {
      if (own === attempt.current) setSize(undefined);
    }
  }

  return (
    <Button
      variant="subtle"
      leftSection={size === undefined ? <Download /> : <X />}
      onClick={() => (size === undefined ? report(save()) : stop())}
    >
      {size === undefined ? 'Download SQL' : `Stop the download (${formatBytes(size)})`}
    </Button>
  );
}
