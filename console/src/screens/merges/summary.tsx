import { Link } from 'wouter';
import type { MergeRequest } from '../../api/changes';
import { quoteTable } from '../../postgres/quote';
import { branchUrl, useProjectScope } from '../../shell/scope';
import { capitalize, formatCount } from '../../ui/format';
import { Card, List, Note, Stats } from '../../ui/layout';
import { AcceptButton, AcceptedRisks, Locks } from './risks';

const COUNTS = [
  ['inserted', 'Inserted'],
  ['updated', 'Updated'],
  ['deleted', 'Deleted'],
  ['equal', 'Auto-resolved'],
  ['conflicts', 'Conflicts'],
] as const;

const BASES = {
  fork: 'the start of the branch',
  merge: 'the previous merge of the two branches',
  undo: 'the state after the change',
};

/** What the rehearsal did to its copy of the target, or what the merge did to the target. */
export function MergeSummary({ request }: { request: MergeRequest }) {
  const { branch } = useProjectScope();
  const {
    totals,
    tables = [],
    problems = [],
    sequences = [],
    not_merged = [],
    stored_code = [],
  } = request.result ?? {};
  const { base, source, reverted_merge_request_id: reverted } = request;
  return (
    <div className="scroll" tabIndex={0}>
      <div className="stack padded">
        {request.description && <p className="notice-detail breakable">{request.description}</p>}
        {problems.map(({ kind, message, detail, hint, acceptable }, index) => (
          <Note key={index} tone={kind === 'conflicts' ? 'warn' : 'bad'}>
            <div className="strong">{capitalize(message)}</div>
            <div className="notice-detail">{[detail, hint].filter(Boolean).join('\n')}</div>
            {acceptable && <AcceptButton request={request} kind={kind} />}
          </Note>
        ))}
        <AcceptedRisks request={request} canWithdraw />
        {stored_code.length > 0 && (
          <Note tone="warn">
            <div className="strong">This code will later run with the rights of other roles</div>
            {stored_code.map(({ object, reason }) => (
              <div key={object} className="notice-detail breakable">
                <code>{object}</code>: {reason}
              </div>
            ))}
          </Note>
        )}
        {totals && <Stats items={COUNTS.map(([name, label]) => ({ label, value: formatCount(totals[name]) }))} />}
        {tables.length > 0 && (
          <Card
            title={`Rows of ${request.target_branch_name}`}
            description={
              request.status === 'merged' ? 'What the merge wrote.' : 'What the rehearsal wrote to its copy.'
            }
          >
            <List
              items={tables}
              columns={[
                { title: 'Table', cell: (table) => <code>{quoteTable(table)}</code> },
                ...COUNTS.map(([name, title]) => ({
                  title,
                  right: true,
                  cell: (table: (typeof tables)[number]) => (
                    <span className={table[name] ? undefined : 'dim'}>{formatCount(table[name])}</span>
                  ),
                })),
              ]}
            />
          </Card>
        )}
        <Locks request={request} />
        {sequences.length > 0 && (
          <Card title="Advanced sequences">
            <List
              items={sequences}
              columns={[
                { title: 'Sequence', cell: (sequence) => <code>{quoteTable(sequence)}</code> },
                { title: 'From', right: true, cell: ({ from }) => from },
                { title: 'To', right: true, cell: ({ to }) => to },
              ]}
            />
          </Card>
        )}
        {not_merged.length > 0 && (
          <Card title="Not merged">
            <List
              items={not_merged}
              columns={[
                { title: 'Object', cell: ({ object }) => <code>{object}</code> },
                { title: 'Reason', cell: ({ reason }) => capitalize(reason) },
              ]}
            />
          </Card>
        )}
        {base && source && (
          <p className="dim small">
            The changes are those from {BASES[base.kind]} (<code>{base.lsn}</code>) to{' '}
            {request.kind === 'merge' ? request.source_branch_name : 'the state before it'} (<code>{source.lsn}</code>).{' '}
            {reverted && (
              <Link href={branchUrl(branch, 'merge-requests', { request: reverted })}>
                Show the merge that this request undoes.
              </Link>
            )}
          </p>
        )}
      </div>
    </div>
  );
}
