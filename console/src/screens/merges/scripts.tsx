// The SQL of a merge request: the scripts that Helium generated, or a migration that the user can edit.

import { Button } from '@mantine/core';
import type { MergeRequest } from '../../api/changes';
import { change } from '../../api/client';
import { useProjectScope } from '../../shell/scope';
import { confirmLoss } from '../../ui/dialogs';
import { CodeBlock } from '../../ui/layout';
import { ActionButton } from '../../ui/states';
import { type Kind, type KindChoice, KindFields, fieldsOf, isComplete, kindOf } from './merge_kind';
import { isBusy, isOpen, requestPath, sqlOf } from './requests';

/** The edited choice, or undefined if the user has not changed it. */
export type ScriptDraft = KindChoice | undefined;

export function Scripts(props: { request: MergeRequest; draft: [ScriptDraft, (draft: ScriptDraft) => void] }) {
  const { request } = props;
  const [draft, setDraft] = props.draft;
  const { project } = useProjectScope();
  // A new migration starts as the generated SQL.
  const saved: KindChoice = {
    kind: kindOf(request),
    migration: request.migration || sqlOf(request),
    withRows: request.with_rows ?? false,
  };
  const choice = draft ?? saved;
  const isUndo = request.kind !== 'merge';
  const isEditable = isOpen(request) && !isBusy(request);
  const kinds: Kind[] = [];
  if (request.tables.length === 0) kinds.push('migration');
  if (!isUndo) kinds.push('schema_only');
  kinds.push('schema_and_rows', 'no_scripts');
  const scripts = [
    ['New enum values, which are committed before the merge', request.result?.enum_values?.join('\n')],
    ['Before the rows are merged', request.scripts?.before],
    ['After the rows are merged', request.scripts?.after],
  ].filter(([, sql]) => sql?.trim());

  function edit(next: KindChoice) {
    const isSaved = JSON.stringify(fieldsOf(next)) === JSON.stringify(fieldsOf(saved));
    setDraft(isSaved && next.migration === saved.migration ? undefined : next);
  }
  async function save() {
    await change('PATCH', requestPath(project.id, request.id), fieldsOf(choice, isUndo));
    setDraft(undefined);
  }
  const removeMigration = () =>
    confirmLoss({
      title: 'Remove the migration?',
      loss: 'The SQL of the migration is lost.',
      submit: 'Remove and rehearse',
      action: save,
    });

  return (
    <div className="scroll" tabIndex={0}>
      <div className="stack padded">
        <KindFields kinds={kinds} value={choice} onChange={edit} isUndo={isUndo} readOnly={!isEditable} />
        {choice.kind === saved.kind &&
          scripts.map(([title, sql]) => (
            <div key={title} className="stack" style={{ gap: 6 }} role="group" aria-label={title}>
              <span className="strong">{title}</span>
              <CodeBlock text={sql!} />
            </div>
          ))}
        {isEditable && draft && (
          <div className="row" style={{ justifyContent: 'flex-end' }}>
            <Button onClick={() => setDraft(undefined)}>Discard the edits</Button>
            <ActionButton
              variant="filled"
              disabled={!isComplete(draft)}
              action={saved.kind === 'migration' && draft.kind !== 'migration' ? removeMigration : save}
            >
              Save and rehearse
            </ActionButton>
          </div>
        )}
      </div>
    </div>
  );
}
