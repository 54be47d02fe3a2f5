import { Button, Checkbox, Menu, TextInput } from '@mantine/core';
import { Plus, Send, Webhook as WebhookIcon } from 'lucide-react';
import { change } from '../../api/client';
import { useApi } from '../../api/queries';
import { useProjectScope } from '../../shell/scope';
import { Dialog, type Fields, FormDialog, confirmLoss, openDialog, showSecret } from '../../ui/dialogs';
import { capitalize, formatRelative } from '../../ui/format';
import { Ago, Card, CodeBlock, List, MoreMenu, Page, Status, Tag } from '../../ui/layout';
import { ActionButton, Empty, Loaded } from '../../ui/states';
import { setParameters, useParameters } from '../../ui/url';

interface Webhook {
  id: string;
  url: string;
  /** Types, or groups such as "branch.*". An empty list means all events. */
  events: string[];
  description: string;
  enabled: boolean;
}

interface Delivery {
  id: string;
  event_type: string;
  status: keyof typeof TONES;
  attempts: number;
  created_at: string;
  next_attempt_at?: string;
  response_status?: number;
  error?: string;
  payload: unknown;
}

const TONES = { pending: 'info', delivered: 'good', failed: 'bad' } as const;
const DELIVERIES_REFRESH_MS = 2000;

const showSigningSecret = (secret: string) =>
  showSecret(
    'The signing secret',
    'Your receiver checks each request with this secret, as Standard Webhooks describes. It is not shown again.',
    secret,
  );

export default function WebhooksScreen() {
  const path = `projects/${useProjectScope().project.id}/webhooks`;
  const query = useApi<{ webhooks: Webhook[]; event_types: string[] }>(path);
  const { webhooks = [], event_types = [] } = query.data ?? {};
  const parameters = useParameters();
  const selected = webhooks.find(({ id }) => id === parameters.webhook) ?? webhooks[0];
  const edit = (webhook?: Webhook) => openDialog(<WebhookDialog path={path} webhook={webhook} types={event_types} />);

  const rotate = ({ id }: Webhook) =>
    confirmLoss({
      title: 'Replace the signing secret?',
      loss: 'Helium signs with both secrets for 24 hours. After that, a receiver that has the old one rejects events.',
      submit: 'Replace the secret',
      action: async () =>
        showSigningSecret((await change<{ secret: string }>('POST', `${path}/${id}/rotate_secret`, {})).secret),
    });
  const remove = ({ id, url }: Webhook) =>
    confirmLoss({
      title: 'Delete this webhook?',
      loss: `${url} gets no more events, including those that are not yet delivered.`,
      submit: 'Delete the webhook',
      action: () => change('DELETE', `${path}/${id}`),
    });

  const list = () => (
    <List
      items={webhooks}
      itemKey={({ id }) => id}
      columns={[
        {
          title: 'Receiver',
          cell: ({ url, description, enabled }) => (
            <>
              <code className="breakable">{url}</code> {!enabled && <Tag>Disabled</Tag>}
              <div className="dim small">{description}</div>
            </>
          ),
        },
        {
          title: 'Events',
          cell: ({ events }) => (events.length > 0 ? <code>{events.join(', ')}</code> : 'All events'),
        },
      ]}
      actions={(webhook) => (
        <>
          {webhook !== selected && (
            <Button variant="subtle" onClick={() => setParameters({ webhook: webhook.id })}>
              Deliveries
            </Button>
          )}
          <MoreMenu label={`Actions for ${webhook.url}`}>
            <Menu.Item onClick={() => edit(webhook)}>Edit</Menu.Item>
            <Menu.Item onClick={() => rotate(webhook)}>Replace the secret</Menu.Item>
            <Menu.Item color="red" onClick={() => remove(webhook)}>
              Delete
            </Menu.Item>
          </MoreMenu>
        </>
      )}
    />
  );

  return (
    <Page
      title="Webhooks"
      description="Helium announces branches, merge requests, failed operations and quotas. Events contain no row data."
      actions={
        <Button variant="filled" leftSection={<Plus />} disabled={!query.data} onClick={() => edit()}>
          New webhook
        </Button>
      }
    >
      <Card>
        <Loaded query={query}>{() => (selected ? list() : <Empty icon={WebhookIcon} title="No webhooks" />)}</Loaded>
      </Card>
      {selected && <Deliveries path={`${path}/${selected.id}`} webhook={selected} />}
    </Page>
  );
}

function WebhookDialog({ path, webhook, types }: { path: string; webhook?: Webhook; types: string[] }) {
  // A group that was set through the API stays a choice, so that saving does not lose it.
  const choices = [...new Set([...(webhook?.events.filter((event) => !types.includes(event)) ?? []), ...types])];
  async function save(fields: Fields) {
    const body = {
      webhook: {
        url: fields('url').trim(),
        description: fields('description'),
        events: choices.filter((event) => fields(`event ${event}`)),
        enabled: fields('enabled') !== '',
      },
    };
    if (webhook) return change('PATCH', `${path}/${webhook.id}`, body);
    const created = await change<{ webhook: Webhook; secret: string }>('POST', path, body);
    setParameters({ webhook: created.webhook.id });
    showSigningSecret(created.secret);
  }
  return (
    <FormDialog
      title={webhook ? 'Edit the webhook' : 'New webhook'}
      submit={webhook ? 'Save' : 'Create the webhook'}
      onSubmit={save}
    >
      <TextInput
        name="url"
        label="URL"
        type="url"
        placeholder="https://example.com/helium"
        required
        data-autofocus
        defaultValue={webhook?.url}
      />
      <TextInput name="description" label="Description" autoComplete="off" defaultValue={webhook?.description} />
      <div role="group" aria-label="Events" className="stack" style={{ gap: 8 }}>
        <p>
          <span className="strong">Events</span> <span className="dim">Choose none to get all.</span>
        </p>
        <div className="field-pairs" style={{ gap: 8 }}>
          {choices.map((event) => (
            <Checkbox
              key={event}
              size="xs"
              name={`event ${event}`}
              label={event}
              defaultChecked={webhook?.events.includes(event)}
            />
          ))}
        </div>
      </div>
      <Checkbox name="enabled" label="Enabled" defaultChecked={webhook?.enabled ?? true} />
    </FormDialog>
  );
}

function Deliveries({ path, webhook }: { path: string; webhook: Webhook }) {
  const query = useApi<{ deliveries: Delivery[] }>(`${path}/deliveries?limit=50`, {
    refetchInterval: DELIVERIES_REFRESH_MS,
  });
  const show = ({ event_type, payload }: Delivery) =>
    openDialog(
      <Dialog title={event_type} wide>
        <CodeBlock text={JSON.stringify(payload, null, 2)} />
      </Dialog>,
    );
  const state = ({ status, error, response_status, next_attempt_at, attempts }: Delivery) => (
    <>
      <Status tone={TONES[status]}>{capitalize(status)}</Status>
      <div className="dim small">
        {error ? capitalize(error) : response_status && `Status ${response_status}`}
        {status === 'pending' &&
          attempts > 0 &&
          next_attempt_at &&
          ` · Next attempt ${formatRelative(next_attempt_at)}`}
      </div>
    </>
  );
  return (
    <Card
      title="Latest deliveries"
      description={<span className="breakable">To {webhook.url}</span>}
      actions={
        <ActionButton leftSection={<Send />} action={() => change('POST', `${path}/test`, {})}>
          Send a test event
        </ActionButton>
      }
    >
      <Loaded query={query}>
        {({ deliveries }) =>
          deliveries.length === 0 ? (
            <Empty icon={Send} title="No deliveries yet" />
          ) : (
            <List
              items={deliveries}
              itemKey={({ id }) => id}
              columns={[
                { title: 'Event', cell: ({ event_type }) => <code>{event_type}</code> },
                { title: 'State', cell: state },
                { title: 'Attempts', right: true, cell: ({ attempts }) => attempts },
                { title: 'Created', right: true, cell: ({ created_at }) => <Ago time={created_at} /> },
              ]}
              actions={(delivery) => (
                <Button variant="subtle" onClick={() => show(delivery)}>
                  Payload
                </Button>
              )}
            />
          )
        }
      </Loaded>
    </Card>
  );
}
