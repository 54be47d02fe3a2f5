// The project's merge rules. A rule decides a column that both sides of a merge have changed.

import { Button, NativeSelect, TextInput } from '@mantine/core';
import { Plus, Trash2 } from 'lucide-react';
import { useState } from 'react';
import type { MergeRule } from '../../api/changes';
import { change, request } from '../../api/client';
import { useProjectScope } from '../../shell/scope';
import { FormDialog, openDialog } from '../../ui/dialogs';
import { IconButton } from '../../ui/layout';

const RULES: { value: MergeRule['rule']; label: string }[] = [
  { value: 'once', label: 'An equal change counts once' },
  { value: 'sum', label: 'Add both differences' },
  { value: 'greatest', label: 'Take the greater value' },
  { value: 'source', label: "Take the source's value" },
  { value: 'target', label: "Keep the target's value" },
];

const rulesPath = (projectId: string) => `projects/${projectId}/merge_rules`;

/** Shows the editor. Each of `columns` that has no rule yet gets a new line. */
export async function editRules(projectId: string, columns: Omit<MergeRule, 'rule'>[] = []) {
  const { merge_rules: stored } = await request<{ merge_rules: MergeRule[] }>('GET', rulesPath(projectId));
  const added = columns.filter(
    (each) => !stored.some(({ table, column }) => table === each.table && column === each.column),
  );
  void openDialog(<RulesDialog initial={[...stored, ...added.map((each) => ({ ...each, rule: '' as const }))]} />);
}

/** A new line has no rule, because no rule is a safe default. */
type Line = Omit<MergeRule, 'rule'> & { rule: MergeRule['rule'] | '' };

function RulesDialog({ initial }: { initial: Line[] }) {
  const { project, isAdmin } = useProjectScope();
  const [lines, setLines] = useState(initial);
  const edit = (index: number, changes: Partial<Line>) => setLines(lines.with(index, { ...lines[index]!, ...changes }));
  return (
    <FormDialog
      title="Merge rules"
      submit="Save the rules"
      wide
      disabled={!isAdmin}
      onSubmit={() => change('PUT', rulesPath(project.id), { merge_rules: lines })}
    >
      <p>
        If both sides of a merge changed a column of a row, even to the same value, that is a conflict unless a rule
        decides it. The table <code>*</code> stands for all tables. An open request uses new rules after you click
        Update. {!isAdmin && 'Only an admin can change the rules.'}
      </p>
      {lines.map((line, index) => (
        <div key={index} className="merge-rule" role="group" aria-label={`Rule ${index + 1}`}>
          {(
            [
              ['table', 'Table'],
              ['column', 'Column'],
            ] as const
          ).map(([field, label]) => (
            <TextInput
              key={field}
              label={index === 0 && label}
              aria-label={label}
              classNames={{ input: 'mono' }}
              required
              readOnly={!isAdmin}
              value={line[field]}
              onChange={(event) => edit(index, { [field]: event.target.value })}
            />
          ))}
          <NativeSelect
            label={index === 0 && 'Rule'}
            aria-label="Rule"
            required
            withAsterisk={false}
            disabled={!isAdmin}
            data={[{ value: '', label: 'Choose a rule', disabled: true }, ...RULES]}
            value={line.rule}
            onChange={(event) => edit(index, { rule: event.target.value as Line['rule'] })}
          />
          <IconButton
            icon={Trash2}
            label="Remove the rule"
            disabled={!isAdmin}
            onClick={() => setLines(lines.toSpliced(index, 1))}
          />
        </div>
      ))}
      <div>
        <Button
          leftSection={<Plus />}
          disabled={!isAdmin}
          onClick={() => setLines([...lines, { table: '*', column: '', rule: '' }])}
        >
          Add a rule
        </Button>
      </div>
    </FormDialog>
  );
}
