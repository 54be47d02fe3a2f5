// The roles and databases of the selected branch.

import { Button, Menu, NativeSelect, TextInput } from '@mantine/core';
import { Database as DatabaseIcon, Eye, KeyRound, Pencil, Plus, Trash2, UserRound } from 'lucide-react';
import { change, request } from '../../api/client';
import { branchPath, useApi } from '../../api/queries';
import { closeSharedSessions } from '../../postgres/sessions';
import { useProjectScope } from '../../shell/scope';
import { type Fields, FormDialog, confirmLoss, openDialog, report, showSecret } from '../../ui/dialogs';
import { Ago, Card, List, MoreMenu, Page, Tag } from '../../ui/layout';
import { Empty, Loaded } from '../../ui/states';

interface Role {
  name: string;
  authentication_method: 'password' | 'no_login';
  created_at: string;
}
interface Database {
  name: string;
  owner_name: string;
  created_at: string;
}

export default function DatabasesScreen() {
  const { branch } = useProjectScope();
  return (
    <Page
      narrow
      title="Roles and databases"
      description={
        branch.has_source
          ? 'They come from an outside server, so you cannot change them here.'
          : `Changes apply only to the branch ${branch.name}, and wake its endpoint.`
      }
    >
      <Roles />
      <Databases />
    </Page>
  );
}

const showPassword = (role: string, password: string) =>
  showSecret(`Password of ${role}`, 'Anybody who has this password can connect as the role.', password);

function Roles() {
  const { branch, canChange } = useProjectScope();
  const path = `${branchPath(branch)}/roles`;
  const query = useApi<{ roles: Role[] }>(path);
  const pathOf = (name: string) => `${path}/${encodeURIComponent(name)}`;

  async function changeAndShow(target: string, body?: object) {
    const { role } = await change<{ role: { name: string; password: string } }>(
      'POST',
      `${target}?show_password=true`,
      body,
    );
    showPassword(role.name, role.password);
  }
  const create = () =>
    openDialog(
      <FormDialog
        title="New role"
        submit="Create and show the password"
        onSubmit={(fields) => changeAndShow(path, { role: { name: fields('name') } })}
      >
        <TextInput name="name" label="Name" required data-autofocus autoComplete="off" />
      </FormDialog>,
    );
  const reveal = (name: string) =>
    report(
      request<{ password: string }>('GET', `${pathOf(name)}/reveal_password`).then(({ password }) =>
        showPassword(name, password),
      ),
    );
  const reset = (name: string) =>
    confirmLoss({
      title: `Reset the password of ${name}?`,
      loss: 'The current password stops working. Applications that use it cannot connect until they get the new one.',
      submit: 'Reset and show the password',
      action: () => changeAndShow(`${pathOf(name)}/reset_password`),
    });
  const remove = (name: string) =>
    confirmLoss({
      title: `Delete the role ${name}?`,
      loss: 'Its password and its privileges will be lost, and applications that use it can no longer connect.',
      submit: 'Delete the role',
      confirmName: name,
      action: () => change('DELETE', pathOf(name)),
    });

  return (
    <Card
      title="Roles"
      actions={
        canChange(branch) &&
        !branch.has_source && (
          <Button leftSection={<Plus />} onClick={create}>
            New role
          </Button>
        )
      }
    >
      <Loaded query={query}>
        {({ roles }) =>
          roles.length === 0 ? (
            <Empty icon={UserRound} title="No roles">
              An application needs a role to connect.
            </Empty>
          ) : (
            <List
              items={roles}
              itemKey={({ name }) => name}
              columns={[
                { title: 'Name', cell: ({ name }) => <span className="strong">{name}</span> },
                {
                  title: 'Login',
                  cell: (role) => <Tag>{role.authentication_method === 'no_login' ? 'Cannot log in' : 'Password'}</Tag>,
                },
                { title: 'Created', cell: (role) => <Ago time={role.created_at} /> },
              ]}
              actions={({ name, authentication_method }) =>
                canChange(branch) &&
                !branch.has_source && (
                  <MoreMenu label={`Actions for the role ${name}`}>
                    {authentication_method === 'password' && (
                      <Menu.Item leftSection={<Eye />} onClick={() => reveal(name)}>
                        Show the password
                      </Menu.Item>
                    )}
                    {authentication_method === 'password' && (
                      <Menu.Item leftSection={<KeyRound />} onClick={() => reset(name)}>
                        Reset the password
                      </Menu.Item>
                    )}
                    <Menu.Item color="red" leftSection={<Trash2 />} onClick={() => remove(name)}>
                      Delete
                    </Menu.Item>
                  </MoreMenu>
                )
              }
            />
          )
        }
      </Loaded>
    </Card>
  );
}

function Databases() {
  const { branch, canChange } = useProjectScope();
  const path = `${branchPath(branch)}/databases`;
  const query = useApi<{ databases: Database[] }>(path);
  const roles = useApi<{ roles: Role[] }>(`${branchPath(branch)}/roles`).data?.roles ?? [];

  async function changeExisting(method: 'PATCH' | 'DELETE', name: string, body?: object) {
    await closeSharedSessions();
    await change(method, `${path}/${encodeURIComponent(name)}`, body);
  }

  function edit(database?: Database) {
    function save(fields: Fields) {
      const body = { database: { name: fields('name'), owner_name: fields('owner') } };
      return database ? changeExisting('PATCH', database.name, body) : change('POST', path, body);
    }
    const owners = [...new Set([...(database ? [database.owner_name] : []), ...roles.map(({ name }) => name)])];
    return openDialog(
      <FormDialog
        title={database ? `Change ${database.name}` : 'New database'}
        submit={database ? 'Save' : 'Create the database'}
        onSubmit={save}
      >
        <TextInput
          name="name"
          label="Name"
          required
          data-autofocus
          autoComplete="off"
          defaultValue={database?.name}
          description={database && 'Connection strings contain this name.'}
        />
        <NativeSelect name="owner" label="Owner" required withAsterisk={false} data={owners} />
      </FormDialog>,
    );
  }
  const remove = (name: string) =>
    confirmLoss({
      title: `Delete the database ${name}?`,
      loss:
        `All of its tables and data are removed from the branch ${branch.name}. ` +
        "You can get them back only from the branch's history, within the restore window.",
      submit: 'Delete the database',
      confirmName: name,
      action: () => changeExisting('DELETE', name),
    });

  return (
    <Card
      title="Databases"
      actions={
        canChange(branch) &&
        !branch.has_source && (
          <Button leftSection={<Plus />} onClick={() => edit()}>
            New database
          </Button>
        )
      }
    >
      <Loaded query={query}>
        {({ databases }) =>
          databases.length === 0 ? (
            <Empty icon={DatabaseIcon} title="No databases">
              This branch has only the built-in database <code>postgres</code>.
            </Empty>
          ) : (
            <List
              items={databases}
              itemKey={({ name }) => name}
              columns={[
                { title: 'Name', cell: ({ name }) => <span className="strong">{name}</span> },
                { title: 'Owner', cell: (database) => database.owner_name },
                { title: 'Created', cell: (database) => <Ago time={database.created_at} /> },
              ]}
              actions={(database) =>
                canChange(branch) &&
                !branch.has_source && (
                  <MoreMenu label={`Actions for the database ${database.name}`}>
                    <Menu.Item leftSection={<Pencil />} onClick={() => edit(database)}>
                      Change the name or owner
                    </Menu.Item>
                    <Menu.Item color="red" leftSection={<Trash2 />} onClick={() => remove(database.name)}>
                      Delete
                    </Menu.Item>
                  </MoreMenu>
                )
              }
            />
          )
        }
      </Loaded>
    </Card>
  );
}
