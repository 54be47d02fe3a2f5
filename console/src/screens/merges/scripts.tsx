import { Button, Textarea } from '@mantine/core';
import type { MergeRequest } from '../../api/changes';
import { change } from '../../api/client';
import { useProjectScope } from '../../shell/scope';
import { confirmLoss } from '../../ui/dialogs';
import { CodeBlock } from '../../ui/layout';
import { ActionButton } from '../../ui/states';
import { isBusy, isOpen, requestPath } from './requests';

/** The edited scripts, or undefined if the user has not edited them. */
export type ScriptDraft = { before: string; after: string } | undefined;

const LABELS = { before: 'Before the rows are merged', after: 'After the rows are merged' };

export function Scripts(props: { request: MergeRequest; draft: [ScriptDraft, (draft: ScriptDraft) => void] }) {
  const { request } = props;
  const [draft, setDraft] = props.draft;
  const { project } = useProjectScope();
  const { generated = true, before = '', after = '' } = request.scripts ?? {};
  const scripts = draft ?? { before, after };
  const isEditable = isOpen(request) && !isBusy(request);
  const enumValues = request.result?.enum_values ?? [];

  async function save(value: ScriptDraft | null) {
    await change('PATCH', requestPath(project.id, request.id), { scripts: value });
    setDraft(undefined);
  }
  const regenerate = () =>
    confirmLoss({
      title: 'Replace the scripts?',
      loss: 'The edited scripts are lost. Helium proposes new ones from the schema changes.',
      submit: 'Replace them',
      action: () => save(null),
    });

  return (
    <div className="scroll" tabIndex={0}>
      <div className="stack padded">
        <p className="dim">
          These scripts change the schema of {request.target_branch_name}, in the merge's transaction.{' '}
          {generated ? 'Helium proposed them from the schema changes.' : 'They were written or edited by hand.'}
        </p>
        {enumValues.length > 0 && (
          <>
            <p>New enum values are committed first, because PostgreSQL cannot use them in the same transaction.</p>
            <CodeBlock text={enumValues.join('\n')} />
          </>
        )}
        {(['before', 'after'] as const).map((name) => (
          <Textarea
            key={name}
            label={LABELS[name]}
            classNames={{ input: 'mono' }}
            spellCheck={false}
            autosize
            minRows={4}
            placeholder="No statements"
            readOnly={!isEditable}
            value={scripts[name]}
            onChange={(event) => setDraft({ ...scripts, [name]: event.target.value })}
          />
        ))}
        {isEditable && (
          <div className="row" style={{ justifyContent: 'flex-end' }}>
            {!generated && <Button onClick={regenerate}>Use the proposed scripts</Button>}
            {draft && <Button onClick={() => setDraft(undefined)}>Discard the edits</Button>}
            <ActionButton variant="filled" disabled={!draft} action={() => save(draft)}>
              Save and rehearse
            </ActionButton>
          </div>
        )}
      </div>
    </div>
  );
}
