import { startJob, stateOf } from '../../api/jobs';
import type { Branch } from '../../api/types';
import { branchUrl } from '../../shell/scope';
import { navigate } from '../../ui/url';

/** The diff screen's parameters. Without `from`, the diff starts at the merge base with the parent. */
export type Comparison = Partial<Record<'from' | 'from_at' | 'at' | 'database' | 'role', string>>;

/** Starts a diff that ends at `branch`, and shows it. A link alone starts none, so a reload shows the same diff. */
export async function openDiff(branch: Branch, { from, from_at, at, database, role }: Comparison) {
  const diff = await startJob(branch.project_id, 'diff', {
    from: from ? stateOf(from, from_at) : undefined,
    to: stateOf(branch.id, at),
    database_name: database,
    role_name: role,
  });
  navigate(branchUrl(branch, 'diff', { from, from_at, at, database, role, diff }));
}
