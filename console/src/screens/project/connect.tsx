// Shows how to connect to the selected branch. The password is requested only when the user clicks the button for it.

import { Button, Checkbox } from '@mantine/core';
import { Cpu, Database, Eye, EyeOff, UserRound } from 'lucide-react';
import { useState } from 'react';
import { Link } from 'wouter';
import { request } from '../../api/client';
import { branchPath, useEndpoints, useSqlAccess } from '../../api/queries';
import type { Address, SqlAccess } from '../../api/types';
import { branchUrl, useProjectScope } from '../../shell/scope';
import { CodeBlock, Tabs } from '../../ui/layout';
import { Picker } from '../../ui/picker';
import { ActionButton, Empty, Loaded } from '../../ui/states';
import { CLIENTS, type Client, addressOf, snippetsFor } from './connection_strings';
import { FollowedBranchNotice } from '../sources/status';

export function Connect() {
  const { branch } = useProjectScope();
  function content(access: SqlAccess) {
    if (branch.has_source) return <FollowedBranchNotice branch={branch} />;
    if (!access.connection)
      return (
        <Empty icon={Cpu} title="This branch has no endpoint">
          Create one under <Link href={branchUrl(branch, 'endpoints')}>Endpoints</Link>.
        </Empty>
      );
    if (access.roles.length === 0)
      return (
        <Empty icon={UserRound} title="This branch has no role that can log in">
          Create one under <Link href={branchUrl(branch, 'databases')}>Roles and databases</Link>.
        </Empty>
      );
    return <Snippets key={branch.id} access={access} primary={access.connection} />;
  }
  return <Loaded query={useSqlAccess(branch)}>{content}</Loaded>;
}

function Snippets({ access, primary }: { access: SqlAccess; primary: Address }) {
  const { branch, canChange } = useProjectScope();
  const [client, setClient] = useState<Client>('psql');
  const [database, setDatabase] = useState(access.default_database);
  const [role, setRole] = useState(access.default_role ?? access.roles[0]!.name);
  const [pooled, setPooled] = useState(false);
  const [revealed, setRevealed] = useState<{ role: string; password: string }>();
  const replicas = (useEndpoints(branch.project_id).data?.endpoints ?? []).filter(
    (each) => each.branch_id === branch.id && each.type === 'read_only',
  );
  const [chosenId, setChosenId] = useState('');
  const address = addressOf(replicas.find(({ id }) => id === chosenId)?.id ?? primary.endpoint_id, primary);
  const password = revealed?.role === role ? revealed.password : undefined;
  const canReveal = canChange(branch) && access.roles.some((each) => each.name === role && each.has_stored_password);
  const options = (items: { name: string }[]) => items.map(({ name }) => ({ value: name, label: name }));

  async function reveal() {
    const path = `${branchPath(branch)}/roles/${encodeURIComponent(role)}/reveal_password`;
    setRevealed({ role, password: (await request<{ password: string }>('GET', path)).password });
  }

  return (
    <div className="stack" style={{ gap: 10 }}>
      <Tabs label="Client" value={client} onChange={setClient} tabs={CLIENTS.map((name) => [name, name])} />
      {snippetsFor(client, { address, database, role, pooled, password: password ?? 'PASSWORD' }).map((text, index) => (
        <CodeBlock key={index} text={text} />
      ))}
      <div className="row wrap">
        <Picker
          label="Database"
          icon={Database}
          value={database}
          options={options(access.databases)}
          onChange={setDatabase}
        />
        <Picker label="Role" icon={UserRound} value={role} options={options(access.roles)} onChange={setRole} />
        {replicas.length > 0 && (
          <Picker
            label="Endpoint"
            icon={Cpu}
            value={address.endpoint_id}
            options={[
              { value: primary.endpoint_id, label: 'Primary' },
              ...replicas.map(({ id }) => ({ value: id, label: `Replica ${id}` })),
            ]}
            onChange={setChosenId}
          />
        )}
        <Checkbox
          size="xs"
          label="Connection pooling"
          checked={pooled}
          onChange={(event) => setPooled(event.target.checked)}
        />
        <div className="grow" />
        {password !== undefined && (
          <Button leftSection={<EyeOff />} onClick={() => setRevealed(undefined)}>
            Hide the password
          </Button>
        )}
        {password === undefined && canReveal && (
          <ActionButton leftSection={<Eye />} action={reveal}>
            Show the password
          </ActionButton>
        )}
      </div>
    </div>
  );
}
