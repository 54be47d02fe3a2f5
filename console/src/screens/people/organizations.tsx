// The operator's list of all organizations and users.

import { Button, TextInput } from '@mantine/core';
import { Plus, Trash2 } from 'lucide-react';
import { Link } from 'wouter';
import { change } from '../../api/client';
import { useApi } from '../../api/queries';
import type { Organization, User } from '../../api/types';
import { useScope } from '../../shell/scope';
import { FormDialog, confirmLoss, openDialog } from '../../ui/dialogs';
import { Ago, Card, IconButton, List, Page, Tag } from '../../ui/layout';
import { Loaded } from '../../ui/states';
import { Person } from './members';

const create = () =>
  openDialog(
    <FormDialog
      title="New organization"
      submit="Create the organization"
      onSubmit={(fields) => change('POST', 'organizations', { name: fields('name') })}
    >
      <TextInput name="name" label="Name" required data-autofocus autoComplete="off" />
    </FormDialog>,
  );

const removeOrganization = ({ id, name }: Organization) =>
  confirmLoss({
    title: `Delete ${name}?`,
    loss: 'Its memberships, invitations and API keys will be lost. It must have no projects.',
    submit: 'Delete the organization',
    confirmName: name,
    action: () => change('DELETE', `organizations/${id}`),
  });

const removeUser = ({ id, name }: User) =>
  confirmLoss({
    title: `Delete the user ${name}?`,
    loss:
      'The account, its memberships, its sessions and its personal API keys will be lost. ' +
      'The audit log keeps its entries.',
    submit: 'Delete the user',
    action: () => change('DELETE', `users/${id}`),
  });

export default function OrganizationsScreen() {
  const { user: me } = useScope();
  const users = useApi<{ users: User[] }>('users');
  return (
    <Page
      title="Organizations"
      description="An organization owns projects. Its members see nothing of other organizations."
      actions={
        <Button variant="filled" leftSection={<Plus />} onClick={create}>
          New organization
        </Button>
      }
    >
      <Card>
        <List
          items={me.organizations}
          itemKey={({ id }) => id}
          columns={[
            {
              title: 'Name',
              cell: ({ id, name }) => (
                <Link className="strong" href={`/?org=${id}`}>
                  {name}
                </Link>
              ),
            },
            { title: 'Id', cell: ({ id }) => <code className="dim">{id}</code> },
          ]}
          actions={(organization) => (
            <>
              <Button variant="subtle" component={Link} href={`/members?org=${organization.id}`}>
                Members
              </Button>
              <IconButton
                icon={Trash2}
                label={`Delete ${organization.name}`}
                onClick={() => removeOrganization(organization)}
              />
            </>
          )}
        />
      </Card>
      <Card title="All users">
        <Loaded query={users}>
          {(data) => (
            <List
              items={data.users}
              itemKey={({ id }) => id}
              columns={[
                { title: 'Person', cell: (user) => <Person {...user} /> },
                {
                  title: 'Roles',
                  cell: (user) => (
                    <div className="row wrap">
                      {user.is_operator ? (
                        <Tag tone="accent">Operator</Tag>
                      ) : (
                        user.organizations.map(({ id, name, role }) => (
                          <Tag key={id}>
                            {name}: {role}
                          </Tag>
                        ))
                      )}
                    </div>
                  ),
                },
                {
                  title: 'Signs in with',
                  cell: (user) => (user.is_sso ? 'Single sign-on' : user.has_password ? 'Password' : 'Link'),
                },
                { title: 'Last sign-in', cell: (user) => <Ago time={user.last_sign_in_at} /> },
              ]}
              actions={(user) =>
                user.id !== me.id && (
                  <IconButton icon={Trash2} label={`Delete ${user.name}`} onClick={() => removeUser(user)} />
                )
              }
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
