import type { MemberRole } from '../../api/types';
import { capitalize } from '../../ui/format';

export const MEMBER_ROLES: Record<MemberRole, string> = {
  viewer: 'A viewer sees projects, branches and charts, but no data.',
  member: 'A member runs SQL and manages branches, but only reads protected ones.',
  admin: 'An admin also changes protected branches, and manages people and settings.',
};

export const ROLE_CHOICES = Object.keys(MEMBER_ROLES).map((role) => ({ value: role, label: capitalize(role) }));

export const PASSWORD_LENGTH_MIN = 10;
