import type { MemberRole } from '../../api/types';
import { capitalize } from '../../ui/format';

export const MEMBER_ROLES: Record<MemberRole, string> = {
  guest: 'A guest sees only the projects in which an admin gives them a role.',
  viewer: 'A viewer sees projects, branches and charts, but no data.',
  member: 'A member runs SQL and manages branches, but only reads protected ones.',
  admin: 'An admin also changes protected branches, and manages people and settings.',
};

export const ROLE_CHOICES = Object.keys(MEMBER_ROLES).map((role) => ({ value: role, label: capitalize(role) }));

/** The values of a project's setting max_inherited_role. */
export const INHERITED_ROLE_CHOICES = [
  { value: 'member', label: 'Viewers and members have their usual role' },
  { value: 'viewer', label: 'Viewers and members see the project, but no data' },
  { value: 'none', label: 'Viewers and members do not see the project' },
];
