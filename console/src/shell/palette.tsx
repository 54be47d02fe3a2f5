// The command palette. It reaches every screen, project and branch from the keyboard.

import { useMantineColorScheme } from '@mantine/core';
import { Spotlight, type SpotlightActionData } from '@mantine/spotlight';
import { Box, GitBranch, LogOut, type LucideIcon, Plug, Plus, Search } from 'lucide-react';
import { useProjects } from '../api/queries';
import { CreateBranchDialog } from '../screens/branches/create_branch';
import { CreateProjectDialog } from '../screens/projects/create_project';
import { signOut } from '../screens/sign_in/session';
import { closeDialogs, openDialog } from '../ui/dialogs';
import { navigate, setParameters } from '../ui/url';
import { THEMES } from './navigation';
import { useScope } from './scope';
import { reachableScreens } from './screens';
import { openConnectDialog } from './top_bar';

export function Palette() {
  const scope = useScope();
  const { branch, isMember } = scope;
  const { setColorScheme } = useMantineColorScheme();
  const projects = useProjects(scope.organization?.id).data ?? [];

  const actions: SpotlightActionData[] = [];
  function add(kind: string, label: string, Icon: LucideIcon, onClick: () => void) {
    actions.push({
      id: String(actions.length),
      label,
      keywords: kind,
      leftSection: <Icon />,
      rightSection: <span className="dim small">{kind}</span>,
      onClick() {
        closeDialogs();
        onClick();
      },
    });
  }
  for (const screen of reachableScreens(scope)) add('Go to', screen.title, screen.icon, () => navigate(screen.url));
  if (branch && isMember) add('Action', 'New branch', Plus, () => openDialog(<CreateBranchDialog parent={branch} />));
  if (branch && isMember) add('Action', 'Show the connection string', Plug, openConnectDialog);
  if (isMember) add('Action', 'New project', Plus, () => openDialog(<CreateProjectDialog />));
  for (const { id, name } of projects) add('Project', name, Box, () => navigate(`/projects/${id}`));
  for (const { id, name } of scope.branches)
    add('Branch', name, GitBranch, () => setParameters({ branch: id, at: '', endpoint: '' }));
  for (const theme of THEMES) add('Action', theme.title, theme.icon, () => setColorScheme(theme.scheme));
  add('Action', 'Sign out', LogOut, signOut);

  return (
    <Spotlight
      actions={actions}
      limit={10}
      nothingFound="Nothing matches."
      radius={10}
      tagsToIgnore={[]}
      triggerOnContentEditable
      attributes={{ content: { 'aria-label': 'Command palette' } }}
      overlayProps={{ backgroundOpacity: 0.45, blur: 0 }}
      transitionProps={{ duration: 0 }}
      searchProps={{
        leftSection: <Search />,
        placeholder: 'Search screens, projects, branches and actions',
        'aria-label': 'Search',
      }}
    />
  );
}
