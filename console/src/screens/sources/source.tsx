// The state of the outside server that a project follows, and what an admin can do with it.

import { Button, Checkbox, Menu } from '@mantine/core';
import { RadioTower } from 'lucide-react';
import { useState } from 'react';
import { Link } from 'wouter';
import { change } from '../../api/client';
import type { Branch, Source } from '../../api/types';
import { branchUrl, useProjectScope } from '../../shell/scope';
import { Dialog, type Fields, FormDialog, confirmLoss, notify, openDialog, report } from '../../ui/dialogs';
import { capitalize, formatBytes, formatDuration, formatTime } from '../../ui/format';
import { Card, CodeBlock, MoreMenu, Note, Page, Stats } from '../../ui/layout';
import { ActionButton, Empty, Loaded } from '../../ui/states';
import { ConnectionFields, connectionOf } from './connection_fields';
import { Problems } from './problems';
import { CopyProgress, MODES, SourceState, isNotFound, useSource } from './status';

const canBeChanged = ({ state }: Source) => !['copying', 'removing', 'cut_over'].includes(state);

export default function SourceScreen() {
  const { project, isAdmin } = useProjectScope();
  const query = useSource(project.id);
  if (isNotFound(query.error))
    return (
      <Page narrow title="Source">
        <Card>
          <Empty icon={RadioTower} title="This project follows no server">
            A new project can <Link href={`/follow?org=${project.org_id}`}>follow a database</Link>.
          </Empty>
        </Card>
      </Page>
    );
  const source = query.data?.source;
  return (
    <Page title="Source" description={source?.address} actions={isAdmin && source && <Actions source={source} />}>
      <Loaded query={query}>{({ source }) => <Details source={source} />}</Loaded>
    </Page>
  );
}

function Details({ source }: { source: Source }) {
  const { project, branches, isAdmin, isMember } = useProjectScope();
  const { problems = [], accepted_risks: accepted = [], lag_seconds: lag } = source;
  const followed = branches.find(({ id }) => id === source.branch_id);
  const mayChange = isAdmin && canBeChanged(source);
  const accept = (ids: string[]) =>
    report(change('PATCH', `projects/${project.id}/source`, { source: { accepted_risks: ids } }));
  return (
    <>
      {source.error && <Note tone="bad">{capitalize(source.error)}</Note>}
      <Stats
        items={[
          { label: 'State', value: <SourceState source={source} />, note: `${MODES[source.mode]} mode` },
          {
            label: 'Lag',
            value: lag === undefined ? '–' : formatDuration(lag * 1000),
            note: source.complete_until && `Complete until ${formatTime(source.complete_until)}`,
          },
          // While nothing is connected, the last known size would hide that the slot grows.
          {
            label: 'WAL that the slot holds on the server',
            value: source.state === 'following' ? formatBytes(source.retained_bytes) : '–',
            note: source.slot,
          },
        ]}
      />
      {source.state === 'copying' && (
        <Card title="Copy">
          <div className="padded">
            <CopyProgress source={source} />
          </div>
        </Card>
      )}
      {isMember && followed && canBeChanged(source) && (
        <Card
          title="Use the data"
          actions={
            <>
              <Button component={Link} href={branchUrl(followed, 'branches')}>
                Create a branch
              </Button>
              <Button component={Link} href={branchUrl(followed, 'masking')}>
                Mask the data
              </Button>
            </>
          }
        >
          <p className="padded">
            A branch of <b>{followed.name}</b> has all the server's data, and new passwords. For people who must not see
            that data, create an anonymized branch that refreshes.
          </p>
        </Card>
      )}
      {problems.length > 0 && (
        <Card title="Problems and notes">
          <div className="stack padded">
            <Problems problems={problems} accepted={accepted} onAccept={mayChange ? accept : undefined} />
          </div>
        </Card>
      )}
      {mayChange && <Cutover />}
    </>
  );
}

function Cutover() {
  const { project } = useProjectScope();
  const [rehearsal, setRehearsal] = useState<Branch>();
  async function rehearse() {
    setRehearsal(undefined);
    setRehearsal(
      (await change<{ branch: Branch }>('POST', `projects/${project.id}/source/cutover`, { rehearsal: true })).branch,
    );
  }
  return (
    <Card title="Cut over to Helium" actions={<ActionButton action={rehearse}>Rehearse the cutover</ActionButton>}>
      <div className="stack padded">
        {rehearsal && (
          <Note tone="good">
            The rehearsal runs on <Link href={branchUrl(rehearsal, '')}>{rehearsal.name}</Link>, which expires in a day.
            Try your application there.
          </Note>
        )}
        <p>
          A rehearsal starts a temporary branch, and updates the notes on what a cutover changes. The server goes on as
          before. The real cutover ends all writes on the server, and this command leads you through it:
        </p>
        <CodeBlock text={`helium source cutover --project ${project.id}`} />
      </div>
    </Card>
  );
}

function Actions({ source }: { source: Source }) {
  const { project } = useProjectScope();
  const path = `projects/${project.id}/source`;
  const update = (changes: object) => change('PATCH', path, { source: changes });

  const pause = () =>
    openDialog(
      <FormDialog title="Pause following?" submit="Pause" onSubmit={() => update({ paused: true })}>
        <p>
          The slot holds WAL on the server until you resume. Beyond <code>max_slot_wal_keep_size</code>, Helium needs a
          new copy. Without that limit, the WAL can fill the server's disk.
        </p>
      </FormDialog>,
    );
  const reconnect = () =>
    openDialog(
      <FormDialog title="Change the connection" submit="Save" onSubmit={(fields) => update(connectionOf(fields))}>
        <ConnectionFields />
      </FormDialog>,
    );
  const copyAgain = () =>
    confirmLoss({
      title: 'Copy the server again?',
      loss: 'Helium reads all its data again, and the history of the branch starts at the new copy. The earlier history stays in a backup branch.',
      submit: 'Start the copy',
      action: () => update({ copy: true, paused: false }),
    });

  async function removeSource(fields: Fields) {
    const outcome = await change<{ slot_dropped: boolean; keeps_trying: boolean; sql: string }>(
      'DELETE',
      `${path}?force=${fields('force') !== ''}`,
    );
    if (outcome.slot_dropped) return notify('Removed the source, and dropped its slot.');
    void openDialog(
      <Dialog title="The slot may still exist" wide>
        <div className="stack">
          <p>
            It holds WAL on the server. {outcome.keeps_trying && 'Helium keeps trying to drop it.'} To drop it yourself,
            run this there:
          </p>
          <CodeBlock text={outcome.sql} />
        </div>
      </Dialog>,
    );
  }
  const remove = () =>
    openDialog(
      <FormDialog
        title="Remove the source?"
        submit="Remove the source"
        danger
        confirmName={project.name}
        onSubmit={removeSource}
      >
        <p>
          Helium stops following, and drops its slot. The branches keep their data, but this project can never follow
          the server again, or cut over.
        </p>
        <Checkbox name="force" label="Give up on the slot if the server cannot be reached" />
      </FormDialog>,
    );

  return (
    <>
      {source.state === 'paused' ? (
        <ActionButton variant="filled" action={() => update({ paused: false })}>
          Resume
        </ActionButton>
      ) : (
        canBeChanged(source) && <Button onClick={pause}>Pause</Button>
      )}
      <MoreMenu label="More actions for the source">
        <Menu.Item disabled={!canBeChanged(source)} onClick={reconnect}>
          Change the connection
        </Menu.Item>
        <Menu.Item disabled={!canBeChanged(source)} onClick={copyAgain}>
          Copy the server again
        </Menu.Item>
        <Menu.Item color="red" onClick={remove}>
          Remove
        </Menu.Item>
      </MoreMenu>
    </>
  );
}
