// Chooses the database, the role and the point in time for the screens that run SQL. The choice is in the URL.

import { Button, TextInput } from '@mantine/core';
import { Clock, Cpu, Database, Eye, UserRound, X } from 'lucide-react';
import type { ReactNode } from 'react';
import { Link } from 'wouter';
import { change } from '../api/client';
import { branchPath, useSqlAccess } from '../api/queries';
import type { SqlAccess } from '../api/types';
import { type Target, isLsn } from '../postgres/sessions';
import { FormDialog, openDialog } from '../ui/dialogs';
import { formatTime, isoTime, parseTime } from '../ui/format';
import { IconButton, Tag } from '../ui/layout';
import { Picker } from '../ui/picker';
import { ActionButton, Empty, Loaded } from '../ui/states';
import { setParameters, useParameters } from '../ui/url';
import { branchUrl, useProjectScope } from './scope';

export function ViewerNotice() {
  return (
    <Empty icon={Eye} title="Viewers cannot read or change data">
      An admin of the organization can make you a member.
    </Empty>
  );
}

/** Renders its children if the user can run SQL on the branch, and otherwise explains what is missing. */
export function WithSqlTarget({ children }: { children(target: Target, access: SqlAccess): ReactNode }) {
  const { branch, canChange } = useProjectScope();
  const parameters = useParameters();

  function content(access: SqlAccess) {
    if (access.access === 'none') return <ViewerNotice />;
    if (!access.connection && !branch.has_source) {
      const create = () =>
        change('POST', `projects/${branch.project_id}/endpoints`, {
          endpoint: { branch_id: branch.id, type: 'read_write' },
        });
      return (
        <Empty
          icon={Cpu}
          title="This branch has no endpoint"
          action={
            canChange(branch) && (
              <ActionButton variant="filled" action={create}>
                Create an endpoint
              </ActionButton>
            )
          }
        >
          An endpoint runs PostgreSQL for the branch. It suspends when it is idle.
        </Empty>
      );
    }
    const database = parameters.database ?? access.default_database;
    const owner = access.databases.find(({ name }) => name === database)?.owner_name;
    const role =
      parameters.role ??
      (parameters.database && access.roles.find(({ name }) => name === owner)?.name) ??
      access.default_role;
    if (role)
      return children(
        { projectId: branch.project_id, branchId: branch.id, database, role, at: parameters.at ?? '' },
        access,
      );
    if (!access.can_create_editor_role)
      return (
        <Empty icon={UserRound} title="This branch has no role that can log in">
          Create one under <Link href={branchUrl(branch, 'databases')}>Roles and databases</Link>.
        </Empty>
      );
    const create = () => change('POST', `${branchPath(branch)}/editor_role`, { database_name: database });
    return (
      <Empty
        icon={UserRound}
        title="This branch has no role for the console"
        action={
          <ActionButton variant="filled" action={create}>
            Create the role editor
          </ActionButton>
        }
      >
        The console never connects as a superuser. The role <code>editor</code> can read and write the tables of{' '}
        <code>{database}</code>, and create new ones.
      </Empty>
    );
  }

  return <Loaded query={useSqlAccess(branch)}>{content}</Loaded>;
}

/** Returns the time in RFC 3339 format or the LSN that the user typed. Throws an error for other text. */
export function parseMoment(text: string) {
  const time = parseTime(text);
  if (time === undefined && !isLsn(text.trim()))
    throw new Error('Enter a time such as 2026-11-22 06:00:00, or an LSN such as 0/16B5A50.');
  return time === undefined ? text.trim() : isoTime(time);
}

function MomentDialog({ at }: { at: string }) {
  return (
    <FormDialog
      title="Query the past"
      submit="Use this moment"
      onSubmit={(fields) => setParameters({ at: parseMoment(fields('at')) })}
    >
      <p>You get a read-only view of the branch as it was at that moment. The branch does not change.</p>
      <TextInput
        name="at"
        label="Time or LSN"
        description="A time without an offset is in your time zone."
        data-autofocus
        defaultValue={formatTime(at || Date.now(), at !== '')}
      />
    </FormDialog>
  );
}

export function TargetPickers({ target, access }: { target: Target; access: SqlAccess }) {
  const options = (items: { name: string }[]) => items.map(({ name }) => ({ value: name, label: name }));
  const moment = target.at ? formatTime(target.at) : 'Now';
  return (
    <>
      <Picker
        label="Database"
        icon={Database}
        value={target.database}
        options={options(access.databases)}
        onChange={(database) =>
          setParameters({ database, role: '', table: '', filters: '', sort: '', page: '', row: '' })
        }
      />
      <Picker
        label="Role"
        icon={UserRound}
        value={target.role}
        options={options(access.roles)}
        onChange={(role) => setParameters({ role })}
      />
      <Button
        variant="subtle"
        className={target.at ? 'moment past' : 'moment'}
        leftSection={<Clock />}
        aria-label={`Point in time: ${moment}`}
        onClick={() => openDialog(<MomentDialog at={target.at} />)}
      >
        {moment}
      </Button>
      {target.at && <IconButton icon={X} label="Return to the present" onClick={() => setParameters({ at: '' })} />}
      {(target.at || access.access === 'read_only') && <Tag>Read-only</Tag>}
    </>
  );
}
