import { Button } from '@mantine/core';
import { Building2, GitBranch, Plug, Shield } from 'lucide-react';
import { useEndpoints, useProjects } from '../api/queries';
import type { Branch } from '../api/types';
import { Connect } from '../screens/project/connect';
import { EndpointStatus } from '../screens/project/endpoint_status';
import { Dialog, openDialog } from '../ui/dialogs';
import { Status, Tag } from '../ui/layout';
import { Picker } from '../ui/picker';
import { navigate, setParameters } from '../ui/url';
import { useScope } from './scope';
import type { Screen } from './screens';
import { MarkTag } from './branch_marks';
import { FollowedBranchState } from '../screens/sources/status';

const options = (items: { id: string; name: string }[]) => items.map(({ id, name }) => ({ value: id, label: name }));

export const openConnectDialog = () =>
  openDialog(
    <Dialog title="Connect to this branch" wide>
      <Connect />
    </Dialog>,
  );

export function TopBar({ screen }: { screen?: Screen }) {
  const { user, organization, project, branches, branch, isMember } = useScope();
  const projects = useProjects(project && organization?.id).data ?? [];
  return (
    <header className="top-bar">
      {organization && (
        <Picker
          label="Organization"
          icon={Building2}
          value={organization.id}
          options={options(user.organizations)}
          onChange={(id) => navigate(`${project ? '/' : location.pathname}?org=${id}`)}
        />
      )}
      {project && (
        <>
          <span className="slash" />
          <Picker
            label="Project"
            value={project.id}
            options={options([project, ...projects.filter(({ id }) => id !== project.id)])}
            onChange={(id) => navigate(`/projects/${id}${screen?.path ? `/${screen.path}` : ''}`)}
          />
          <span className="slash" />
          <Picker
            label="Branch"
            icon={GitBranch}
            value={branch?.id}
            options={options(branches.toSorted((a, b) => Number(b.default) - Number(a.default)))}
            onChange={(id) => setParameters({ branch: id, at: '', endpoint: '' })}
          />
        </>
      )}
      {branch?.protected && (
        <Tag tone="warn">
          <Shield />
          Protected
        </Tag>
      )}
      {project && branch && <MarkTag branch={branch} />}
      <div className="grow" />
      {project &&
        branch &&
        (branch.has_source ? (
          <span className="dim small">
            <FollowedBranchState branch={branch} />
          </span>
        ) : (
          <PrimaryStatus branch={branch} />
        ))}
      {project && branch && isMember && (
        <Button ml="sm" leftSection={<Plug />} onClick={openConnectDialog}>
          Connect
        </Button>
      )}
    </header>
  );
}

function PrimaryStatus({ branch }: { branch: Branch }) {
  const { data, error } = useEndpoints(branch.project_id);
  if (error) return <Status tone="bad">Helium does not respond</Status>;
  return (
    data && (
      <span className="dim small">
        <EndpointStatus
          endpoint={data.endpoints.find((each) => each.branch_id === branch.id && each.type === 'read_write')}
        />
      </span>
    )
  );
}
