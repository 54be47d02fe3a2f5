// The locks that a merge takes, and the risks that somebody can accept or has accepted.

import { Button } from '@mantine/core';
import type { Lock, MergeRequest } from '../../api/changes';
import { change } from '../../api/client';
import { quoteTable } from '../../postgres/quote';
import { useProjectScope } from '../../shell/scope';
import { confirmLoss } from '../../ui/dialogs';
import { capitalize, formatDuration } from '../../ui/format';
import { Card, List, Note, Tag } from '../../ui/layout';
import { ActionButton } from '../../ui/states';
import { isBusy, isOpen, requestPath } from './requests';

const STRONGEST_FIRST: Lock['blocks'][] = [
  'reads and writes',
  'writes',
  'writes of the changed rows',
  'schema changes',
];

const RISKS: Record<string, string> = {
  missed_rows:
    'Rows that one side wrote may not get the values that the other side filled in, converted or moved. ' +
    'A migration, under Scripts, is the safer way.',
  changed_key: 'A row whose key has changed may be duplicated, or joined with an unrelated row.',
  unmerged_changes: 'The changes that a merge cannot carry will be missing in the target.',
  unclear_base: 'The branches have no single merge base, so a change may be merged twice or not at all.',
};

export function Locks({ request }: { request: MergeRequest }) {
  const { locks = [], locked_ms = 0 } = request.result ?? {};
  if (locks.length === 0) return undefined;
  const rank = ({ blocks }: Lock) => STRONGEST_FIRST.indexOf(blocks);
  const duration = formatDuration(locked_ms);
  return (
    <Card
      title={`Locks on ${request.target_branch_name}`}
      description={
        request.status === 'merged'
          ? `The merge held them for ${duration}.`
          : `The rehearsal held them for ${duration}. The merge holds them until it commits.`
      }
    >
      <div className="locks">
        <List
          items={locks.toSorted((a, b) => rank(a) - rank(b))}
          columns={[
            {
              title: 'Object',
              cell: (lock) => (
                <>
                  {lock.kind !== 'table' && `${capitalize(lock.kind)} `}
                  <code>{quoteTable(lock)}</code> {lock.rewritten && <Tag tone="warn">Rewritten</Tag>}
                </>
              ),
            },
            { title: 'Blocks', cell: ({ blocks }) => capitalize(blocks) },
            { title: 'Mode', cell: ({ mode }) => <span className="dim small">{mode}</span> },
          ]}
        />
      </div>
    </Card>
  );
}

/** `kind` is that of an acceptable problem. */
export function AcceptButton({ request, kind }: { request: MergeRequest; kind: string }) {
  const path = requestPath(useProjectScope().project.id, request.id);
  if (!isOpen(request) || isBusy(request)) return undefined;
  const accept = () =>
    confirmLoss({
      title: 'Accept this risk?',
      loss: `${RISKS[kind] ?? ''} This accepts every problem of this kind in the request, also after an update.`,
      submit: 'Accept and rehearse',
      action: () => change('PATCH', path, { accept: [...new Set([...(request.accept ?? []), kind])] }),
    });
  return (
    <Button mt={8} onClick={accept}>
      Accept the risk
    </Button>
  );
}

export function AcceptedRisks({ request, canWithdraw }: { request: MergeRequest; canWithdraw?: boolean }) {
  const path = requestPath(useProjectScope().project.id, request.id);
  const { accept = [], result } = request;
  if (accept.length === 0) return undefined;
  const messages = accept.flatMap((kind) => {
    const problems = result?.accepted?.filter((problem) => problem.kind === kind) ?? [];
    return problems.length > 0 ? problems.map(({ message }) => capitalize(message)) : [RISKS[kind] ?? kind];
  });
  return (
    <Note tone="warn">
      <div className="strong">Accepted risks</div>
      {messages.map((message, index) => (
        <div key={index} className="notice-detail breakable">
          {message}
        </div>
      ))}
      {canWithdraw && isOpen(request) && !isBusy(request) && (
        <ActionButton mt={8} action={() => change('PATCH', path, { accept: [] })}>
          Stop accepting them
        </ActionButton>
      )}
    </Note>
  );
}
