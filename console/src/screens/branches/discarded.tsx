import { NativeSelect } from '@mantine/core';
import { useState } from 'react';
import type { StateRequest } from '../../api/changes';
import { stateOf, useOwnJob } from '../../api/jobs';
import { useSqlAccess } from '../../api/queries';
import type { Branch } from '../../api/types';
import { Card } from '../../ui/layout';
import { Finished } from '../../ui/progress';
import { DiffView, summarize } from '../diff/diff_view';
import { useLocalPlace } from '../diff/sections';

/** Shows the changes of a branch since `from`, or else since its merge base. A diff covers one database. */
export function DiscardedChanges({ branch, from }: { branch: Branch; from?: StateRequest }) {
  const access = useSqlAccess(branch).data;
  const [database, setDatabase] = useState<string>();
  const job = useOwnJob(branch.project_id, 'diff', { from, to: stateOf(branch.id), database_name: database });
  const place = useLocalPlace();
  const databases = access?.databases.map(({ name }) => name) ?? [];
  return (
    <Card
      title="The changes that would be discarded"
      description={
        <span role="status">
          {job.data?.status === 'finished' && summarize(job.data)}
          {databases.length > 1 && ' The other databases lose their changes too.'}
        </span>
      }
      actions={
        databases.length > 1 && (
          <NativeSelect
            size="xs"
            aria-label="Database"
            data={databases}
            value={database ?? access?.default_database}
            onChange={(event) => {
              setDatabase(event.target.value);
              place[1]({ cursors: [] });
            }}
          />
        )
      }
    >
      <div className="discarded">
        <Finished job={job} title="Comparing" restart={job.refetch}>
          {(diff) => <DiffView projectId={branch.project_id} diff={diff} place={place} />}
        </Finished>
      </div>
    </Card>
  );
}
