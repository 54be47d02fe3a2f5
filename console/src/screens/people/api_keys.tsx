import { Button, Checkbox, NativeSelect, TextInput } from '@mantine/core';
import { KeyRound, Plus } from 'lucide-react';
import { change } from '../../api/client';
import { useApi, useProjects } from '../../api/queries';
import { useScope } from '../../shell/scope';
import { type Fields, FormDialog, confirmLoss, openDialog, showSecret } from '../../ui/dialogs';
import { DAY, isoTime } from '../../ui/format';
import { Ago, Card, List, Page, Tag } from '../../ui/layout';
import { Empty, Loaded } from '../../ui/states';

export interface ApiKey {
  id: number;
  name: string;
  read_only: boolean;
  project_id?: string;
  /** A restricted key works only on its own copies of this branch. */
  branches_of?: string;
  created_at: string;
  last_used_at?: string;
  expires_at?: string;
}

export const LIFETIME_DAYS = [
  { value: '30', label: 'After 30 days' },
  { value: '90', label: 'After 90 days' },
  { value: '365', label: 'After 1 year' },
  { value: '', label: 'Never' },
];

export const expiryInDays = (days: string) => (days ? isoTime(Date.now() + Number(days) * DAY) : undefined);

/** `path` is that of the list that contains the key. */
export const revokeKey = (path: string, key: ApiKey) =>
  confirmLoss({
    title: `Revoke ${key.name}?`,
    loss: 'Every program that uses this key stops working. You cannot undo this.',
    submit: 'Revoke the key',
    action: () => change('DELETE', `${path}/${key.id}`),
  });

export default function ApiKeysScreen() {
  const { organization, isAdmin } = useScope();
  return (
    <Page title="API keys" description="Scripts, CI jobs and Neon's tools use a key to call the API.">
      <Keys path="api_keys" title="Your personal keys" description="A personal key has at most your own rights." />
      {isAdmin && (
        <Keys
          path={`organizations/${organization!.id}/api_keys`}
          title={`Keys of ${organization!.name}`}
          description="These keys still work when their creator leaves."
        />
      )}
    </Page>
  );
}

function Keys({ path, title, description }: { path: string; title: string; description: string }) {
  const query = useApi<ApiKey[]>(path);
  const projects = useProjects(useScope().organization?.id).data ?? [];

  async function submit(fields: Fields) {
    const { key } = await change<{ key: string }>('POST', path, {
      key_name: fields('name'),
      read_only: fields('read_only') !== '',
      project_id: fields('project') || undefined,
      expires_at: expiryInDays(fields('days')),
    });
    showSecret('Your new API key', 'Copy the key now. It is not shown again.', key);
  }
  const create = () =>
    openDialog(
      <FormDialog title="New API key" submit="Create the key" onSubmit={submit}>
        <TextInput name="name" label="Name" placeholder="ci" required data-autofocus autoComplete="off" />
        <NativeSelect
          name="project"
          label="Project"
          data={[{ value: '', label: 'All projects' }, ...projects.map(({ id, name }) => ({ value: id, label: name }))]}
        />
        <NativeSelect name="days" label="Expires" data={LIFETIME_DAYS} defaultValue="90" />
        <Checkbox name="read_only" label="Read-only" description="The key changes nothing and sees no passwords." />
      </FormDialog>,
    );

  return (
    <Card
      title={title}
      description={description}
      actions={
        <Button leftSection={<Plus />} onClick={create}>
          New key
        </Button>
      }
    >
      <Loaded query={query}>
        {(keys) =>
          keys.length === 0 ? (
            <Empty icon={KeyRound} title="No keys" />
          ) : (
            <List
              items={keys}
              itemKey={({ id }) => id}
              columns={[
                {
                  title: 'Name',
                  cell: (key) => (
                    <div className="row">
                      <span className="strong">{key.name}</span>
                      {key.read_only && <Tag>Read-only</Tag>}
                      {key.branches_of && <Tag>Restricted</Tag>}
                    </div>
                  ),
                },
                {
                  title: 'Project',
                  cell: (key) =>
                    projects.find(({ id }) => id === key.project_id)?.name ?? key.project_id ?? 'All projects',
                },
                { title: 'Created', cell: (key) => <Ago time={key.created_at} /> },
                { title: 'Last used', cell: (key) => <Ago time={key.last_used_at} /> },
                { title: 'Expires', cell: (key) => <Ago time={key.expires_at} /> },
              ]}
              actions={(key) => (
                <Button variant="subtle" color="red" onClick={() => revokeKey(path, key)}>
                  Revoke
                </Button>
              )}
            />
          )
        }
      </Loaded>
    </Card>
  );
}
