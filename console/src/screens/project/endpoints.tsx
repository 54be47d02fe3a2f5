import { Button, Checkbox, Menu, NativeSelect } from '@mantine/core';
import { Cpu, Pause, Play, Plus, RotateCw, Settings2, Trash2 } from 'lucide-react';
import { useState } from 'react';
import { change } from '../../api/client';
import { endpointPath, useEndpoints } from '../../api/queries';
import type { Branch, Endpoint } from '../../api/types';
import { useProjectScope } from '../../shell/scope';
import { type Fields, FormDialog, confirmLoss, openDialog, report } from '../../ui/dialogs';
import { Card, List, MoreMenu, Page, Tag } from '../../ui/layout';
import { Empty, LoadMore, Loaded } from '../../ui/states';
import { AwakeReason, EndpointStatus, formatSuspendTimeout } from './endpoint_status';

const PAGE_SIZE = 25;

export default function EndpointsScreen() {
  const { project, branch, canChange } = useProjectScope();
  const query = useEndpoints(project.id);
  const [shown, setShown] = useState(PAGE_SIZE);
  const rank = (endpoint: Endpoint) =>
    endpoint.branch_id === branch.id ? 0 : endpoint.current_state === 'idle' ? 2 : 1;
  const endpoints = query.data?.endpoints.toSorted((a, b) => rank(a) - rank(b)) ?? [];
  const hasPrimary = endpoints.some((endpoint) => endpoint.branch_id === branch.id && endpoint.type === 'read_write');
  return (
    <Page
      title="Endpoints"
      description="An endpoint runs PostgreSQL for a branch. It suspends when idle, and a connection wakes it."
      actions={
        canChange(branch) &&
        !branch.has_source && (
          <Button
            variant="filled"
            leftSection={<Plus />}
            onClick={() => openDialog(<CreateDialog branch={branch} hasPrimary={hasPrimary} />)}
          >
            {hasPrimary ? 'Add a read replica' : 'Add an endpoint'}
          </Button>
        )
      }
    >
      <Card>
        <Loaded query={query}>{() => <EndpointList endpoints={endpoints.slice(0, shown)} />}</Loaded>
        <LoadMore
          query={{
            hasNextPage: endpoints.length > shown,
            isFetchingNextPage: false,
            fetchNextPage: () => setShown(shown + PAGE_SIZE),
          }}
        />
      </Card>
    </Page>
  );
}

export function EndpointList({ endpoints }: { endpoints: Endpoint[] }) {
  const { branches, canChange } = useProjectScope();
  const branchOf = (endpoint: Endpoint) => branches.find(({ id }) => id === endpoint.branch_id);
  if (endpoints.length === 0)
    return (
      <Empty icon={Cpu} title="No endpoints">
        Clients can connect to a branch only through an endpoint.
      </Empty>
    );
  return (
    <List
      items={endpoints}
      itemKey={({ id }) => id}
      columns={[
        {
          title: 'Endpoint',
          cell: ({ id, type }) => (
            <div className="row">
              <code className="nowrap">{id}</code>
              {type === 'read_only' && <Tag>Read-only</Tag>}
            </div>
          ),
        },
        { title: 'Branch', cell: (endpoint) => <span className="strong">{branchOf(endpoint)?.name}</span> },
        { title: 'State', cell: (endpoint) => <EndpointStatus endpoint={endpoint} /> },
        { title: 'What keeps it awake', cell: (endpoint) => <AwakeReason endpoint={endpoint} /> },
        {
          title: 'Suspends',
          cell: (endpoint) => <span className="nowrap">{formatSuspendTimeout(endpoint.suspend_timeout_seconds)}</span>,
        },
      ]}
      actions={(endpoint) =>
        branchOf(endpoint) &&
        canChange(branchOf(endpoint)!) && <EndpointMenu endpoint={endpoint} branch={branchOf(endpoint)!} />
      }
    />
  );
}

function SuspendTimeout({ current }: { current: number }) {
  const choices = [...new Set([60, current === 300 ? 300 : 0, 900, 3600, -1, current])];
  return (
    <NativeSelect
      name="timeout"
      label="Suspend"
      data-autofocus
      defaultValue={current}
      data={choices.map((seconds) => ({ value: String(seconds), label: formatSuspendTimeout(seconds) }))}
    />
  );
}

function CreateDialog({ branch, hasPrimary }: { branch: Branch; hasPrimary: boolean }) {
  const create = (fields: Fields) =>
    change('POST', `projects/${branch.project_id}/endpoints`, {
      endpoint: {
        branch_id: branch.id,
        type: hasPrimary ? 'read_only' : 'read_write',
        suspend_timeout_seconds: Number(fields('timeout')),
      },
    });
  return (
    <FormDialog
      title={`Add ${hasPrimary ? 'a read replica' : 'an endpoint'} to ${branch.name}`}
      submit="Create"
      onSubmit={create}
    >
      {hasPrimary && <p>A read replica reads the same storage as the primary, so no data is copied.</p>}
      <SuspendTimeout current={0} />
    </FormDialog>
  );
}

function EndpointMenu({ endpoint, branch }: { endpoint: Endpoint; branch: Branch }) {
  const path = endpointPath(endpoint);
  const isIdle = endpoint.current_state === 'idle';
  const endsSessions = 'Its sessions end, and their open transactions are rolled back.';
  const confirm = (verb: string, loss: string, action: () => unknown) =>
    confirmLoss({
      title: `${verb} the ${endpoint.type === 'read_write' ? 'primary' : 'read replica'} of ${branch.name}?`,
      loss,
      submit: verb,
      action,
    });
  const edit = () =>
    openDialog(
      <FormDialog
        title={`Settings of ${endpoint.id}`}
        submit="Save"
        onSubmit={(fields) =>
          change('PATCH', path, {
            endpoint: { suspend_timeout_seconds: Number(fields('timeout')), disabled: fields('disabled') !== '' },
          })
        }
      >
        <SuspendTimeout current={endpoint.suspend_timeout_seconds} />
        <Checkbox
          name="disabled"
          label="Disabled"
          description="A disabled endpoint ends its sessions and refuses new ones."
          defaultChecked={endpoint.disabled}
        />
      </FormDialog>,
    );
  return (
    <MoreMenu label={`Actions for ${endpoint.id}`}>
      {isIdle && (
        <Menu.Item
          leftSection={<Play />}
          disabled={endpoint.disabled}
          onClick={() => report(change('POST', `${path}/start`))}
        >
          Start
        </Menu.Item>
      )}
      {!isIdle && (
        <Menu.Item
          leftSection={<Pause />}
          onClick={() => confirm('Suspend', endsSessions, () => change('POST', `${path}/suspend`))}
        >
          Suspend
        </Menu.Item>
      )}
      {!isIdle && (
        <Menu.Item
          leftSection={<RotateCw />}
          onClick={() => confirm('Restart', endsSessions, () => change('POST', `${path}/restart`))}
        >
          Restart
        </Menu.Item>
      )}
      <Menu.Item leftSection={<Settings2 />} onClick={edit}>
        Settings
      </Menu.Item>
      <Menu.Divider />
      <Menu.Item
        color="red"
        leftSection={<Trash2 />}
        onClick={() =>
          confirm(
            'Delete',
            `${endsSessions} Its connection strings no longer work. The data of the branch stays.`,
            () => change('DELETE', path),
          )
        }
      >
        Delete
      </Menu.Item>
    </MoreMenu>
  );
}
