// Marks the branches that have masked data, and those that follow an outside server.

import { type LucideIcon, RadioTower, VenetianMask } from 'lucide-react';
import { useCopies } from '../api/queries';
import type { Branch, Copy } from '../api/types';
import { formatRelative } from '../ui/format';
import { Tag, type Tone } from '../ui/layout';
import { useProjectScope } from './scope';

interface Mark {
  icon: LucideIcon;
  tone: Tone;
  text: string;
}

export const currentGeneration = (copy: Copy) => copy.refresh?.generations?.find(({ current }) => current);

function maskingMark(branch: Branch, copy: Copy): Mark {
  const mark = (tone: Tone, state?: string) => ({
    icon: VenetianMask,
    tone,
    text: state ? `Masked, ${state}` : 'Masked',
  });
  const generation = copy.refresh?.generations?.find(({ branch_names }) => branch_names.includes(branch.name));
  if (!generation) return mark('info');
  if (generation.weaker_rules) return mark('bad', 'with outdated rules');
  if (!generation.current) return mark('warn', 'reset it for newer data');
  if (branch.id === copy.branch_id && copy.status === 'running') return mark('info', 'refreshing');
  if (branch.id === copy.branch_id && copy.status === 'failed') return mark('bad', 'the refresh failed');
  return mark('info', `copied ${formatRelative(generation.created_at)}`);
}

/** Returns a function that finds the mark of a branch of the current project, if it has one. */
export function useBranchMarks() {
  const { project, branches } = useProjectScope();
  const copies = useCopies(project.id).data?.copies.filter(({ kind }) => kind === 'anonymized') ?? [];
  return (branch: Branch): Mark | undefined => {
    if (branch.has_source) return { icon: RadioTower, tone: 'info', text: 'From an outside server' };
    if (copies.length === 0) return undefined;
    let root = branch;
    for (let depth = 0; root.parent_id && depth < branches.length; depth++)
      root = branches.find(({ id }) => id === root.parent_id) ?? root;
    const copy = copies.find(({ branch_id }) => branch_id === root.id);
    return copy && maskingMark(branch, copy);
  };
}

export function MarkIcon({ mark }: { mark?: Mark }) {
  return (
    mark && (
      <span className="row" data-tone={mark.tone} role="img" aria-label={mark.text} title={mark.text}>
        <mark.icon color="var(--tone)" />
      </span>
    )
  );
}

export function MarkTag({ branch }: { branch: Branch }) {
  const mark = useBranchMarks()(branch);
  return (
    mark && (
      <Tag tone={mark.tone}>
        <mark.icon /> {mark.text}
      </Tag>
    )
  );
}
