import { Button } from '@mantine/core';
import { Trash2 } from 'lucide-react';
import { change } from '../../api/client';
import { branchPath } from '../../api/queries';
import type { Branch } from '../../api/types';
import { useProjectScope } from '../../shell/scope';
import { confirmLoss } from '../../ui/dialogs';
import { formatTime } from '../../ui/format';
import { Ago, List } from '../../ui/layout';
import { ActionButton, Empty } from '../../ui/states';
import { setParameters } from '../../ui/url';

const SHOWN_MAX = 100;

async function recover(branch: Branch) {
  await change('POST', `${branchPath(branch)}/recover`);
  setParameters({ branch: branch.id, deleted: '' });
}

function purge(branch: Branch) {
  return confirmLoss({
    title: `Delete ${branch.name} permanently?`,
    loss: 'All data and history of this branch will be lost. Nobody can recover it afterwards.',
    submit: 'Delete permanently',
    confirmName: branch.name,
    action: () => change('DELETE', `${branchPath(branch)}?hard_delete=true`),
  });
}

export function DeletedBranches({ branches }: { branches: Branch[] }) {
  const { isMember } = useProjectScope();
  if (branches.length === 0)
    return (
      <Empty icon={Trash2} title="No deleted branches">
        A deleted or expired branch appears here for as long as you can recover it.
      </Empty>
    );
  return (
    <>
      <List
        items={branches.slice(0, SHOWN_MAX)}
        itemKey={({ id }) => id}
        columns={[
          { title: 'Branch', cell: ({ name }) => <span className="strong">{name}</span> },
          { title: 'Deleted', cell: ({ recovery }) => <Ago time={recovery!.deleted_at} /> },
          { title: 'Recoverable until', cell: ({ recovery }) => formatTime(recovery!.recoverable_until) },
        ]}
        actions={(branch) =>
          isMember && (
            <>
              <ActionButton action={() => recover(branch)}>Recover</ActionButton>
              <Button variant="subtle" color="red" onClick={() => purge(branch)}>
                Delete permanently
              </Button>
            </>
          )
        }
      />
      {branches.length > SHOWN_MAX && (
        <div className="statusbar">Search by name to find the other {branches.length - SHOWN_MAX}.</div>
      )}
    </>
  );
}
