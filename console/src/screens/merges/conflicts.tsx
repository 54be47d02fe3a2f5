// The conflicts of a merge request. Choices are collected and saved together, because each save rehearses again.

import { Button, Checkbox, Menu, Radio, Textarea } from '@mantine/core';
import { keepPreviousData } from '@tanstack/react-query';
import { type Choice, type Conflict, type MergeRequest, type Values, valueOf } from '../../api/changes';
import { change, withQuery } from '../../api/client';
import { useApi } from '../../api/queries';
import { quoteTable } from '../../postgres/quote';
import { useProjectScope } from '../../shell/scope';
import { confirmLoss, report } from '../../ui/dialogs';
import { capitalize, plural } from '../../ui/format';
import { Tag } from '../../ui/layout';
import { Pager, type Pages } from '../../ui/pager';
import { ActionButton, Loaded } from '../../ui/states';
import { Value } from '../diff/values';
import { describeKey, isBusy, requestPath, sideNames } from './requests';
import { editRules } from './rules';

interface Draft {
  /** The version of the conflict that the user saw. The choice holds only for that version. */
  version: string;
  choice: Choice;
  values?: Values;
}
/** The unsaved choices, by the id of the conflict. */
export type Drafts = Record<string, Draft>;

const PAGE_CONFLICTS = 25;

export function Conflicts(props: { request: MergeRequest; pages: Pages; drafts: [Drafts, (drafts: Drafts) => void] }) {
  const { request, pages } = props;
  const [drafts, setDrafts] = props.drafts;
  const path = requestPath(useProjectScope().project.id, request.id);
  const pagePath = withQuery(`${path}/conflicts`, { limit: PAGE_CONFLICTS, cursor: pages.cursors.at(-1) });
  const query = useApi<{ conflicts: Conflict[]; pagination?: { next?: string } }>(pagePath, {
    queryKey: ['api', pagePath, request.status, request.updated_at],
    enabled: !isBusy(request),
    placeholderData: keepPreviousData,
    gcTime: 0,
  });
  const names = sideNames(request);
  const draftCount = Object.keys(drafts).length;

  async function save(body: object) {
    await change('PATCH', path, body);
    setDrafts({});
  }
  const saveDrafts = () =>
    save({ resolutions: Object.entries(drafts).map(([id, draft]) => ({ conflict_id: id, ...draft })) });
  const resolveAll = (side: 'source' | 'target') =>
    confirmLoss({
      title: `Use ${names[side]} for all conflicts?`,
      loss:
        `The conflicting values of ${names[side === 'source' ? 'target' : 'source']} are lost in the merge, ` +
        'also on the other pages and after an update. Saved choices stay, and unsaved ones are discarded.',
      submit: 'Resolve and rehearse',
      action: () => save({ resolve_all: side }),
    });

  return (
    <>
      <div className="scroll" tabIndex={0} key={pagePath}>
        <Loaded query={query}>
          {({ conflicts }) => (
            <div className="stack padded">
              {conflicts.map((conflict) => (
                <ConflictCard
                  key={conflict.id}
                  request={request}
                  conflict={conflict}
                  draft={drafts[conflict.id]?.version === conflict.version ? drafts[conflict.id] : undefined}
                  onChange={(draft) => setDrafts({ ...drafts, [conflict.id]: draft })}
                />
              ))}
            </div>
          )}
        </Loaded>
      </div>
      <Pager {...pages} next={query.data?.pagination?.next}>
        <span className="grow" role="status">
          {draftCount > 0 && plural(draftCount, 'unsaved choice')}
        </span>
        {draftCount > 0 && (
          <Button variant="subtle" onClick={() => setDrafts({})}>
            Discard the choices
          </Button>
        )}
        <Menu position="top-end">
          <Menu.Target>
            <Button variant="subtle" disabled={isBusy(request)}>
              Resolve all
            </Button>
          </Menu.Target>
          <Menu.Dropdown>
            <Menu.Item onClick={() => resolveAll('target')}>Keep {names.target}</Menu.Item>
            <Menu.Item onClick={() => resolveAll('source')}>Take {names.source}</Menu.Item>
            {request.resolve_all && (
              <Menu.Item onClick={() => report(save({ resolve_all: null }))}>Choose one by one again</Menu.Item>
            )}
          </Menu.Dropdown>
        </Menu>
        <ActionButton variant="filled" disabled={draftCount === 0 || isBusy(request)} action={saveDrafts}>
          Save and rehearse
        </ActionButton>
      </Pager>
    </>
  );
}

const EXPLANATIONS: Record<string, string> = {
  both_updated: 'Both sides changed the same columns.',
  both_inserted: 'Both sides inserted a row with this key.',
  serial_key: 'A sequence gave both sides this key, so these are probably two different rows. Only one can be kept.',
  deleted_in_target: 'One side deleted this row, and the other changed it.',
  deleted_in_source: 'One side deleted this row, and the other changed it.',
  missing_rows: 'These rows are to be deleted, but they no longer exist. Either choice accepts that.',
  table_dropped_in_source: 'The merge drops this table, and with it the rows that the target has changed.',
  column_dropped_in_source: 'The merge drops this column, and with it the values that the target has changed.',
  column_dropped_in_target: 'The target has dropped this column, so the values that the source wrote to it are lost.',
  table_dropped_in_target: 'The target has dropped this table, so the changes to its rows cannot be merged.',
};

function explain(conflict: Conflict) {
  return conflict.kind === 'column_dropped_in_target' && conflict.choices?.includes('source')
    ? 'The target has dropped this column and added a new one with its name. Take the source to write its values there.'
    : EXPLANATIONS[conflict.kind];
}

function ConflictCard(props: {
  request: MergeRequest;
  conflict: Conflict;
  draft?: Draft;
  onChange(draft: Draft): void;
}) {
  const { request, conflict, draft } = props;
  const { version, conflicting_columns: conflicting, truncated = [] } = conflict;
  const names = sideNames(request);
  const choice = draft?.choice ?? conflict.resolution;
  const { project, isAdmin } = useProjectScope();
  const table = quoteTable({ schema: conflict.schema, name: conflict.table });
  const dropped = conflict.kind.startsWith('column_dropped') ? `.${conflicting[0]}` : '';
  const title = `${table}${dropped} ${conflict.count ? `(${plural(conflict.count, 'row')})` : describeKey(conflict.key)}`;
  // A value that arrived cut off must not be written back.
  const editable = conflicting.filter(
    (column) => !truncated.includes(column) && !Object.hasOwn(conflict.key ?? {}, column),
  );
  const canEdit = editable.length > 0 && conflict.source !== null && conflict.target !== null;
  const choices = conflict.choices ?? ['target', 'source', ...(canEdit || choice === 'edit' ? ['edit'] : [])];
  const values = draft?.values ?? conflict.resolved_values;
  const isLocked = isBusy(request);
  const isForRules = conflict.kind === 'both_updated' || conflict.kind === 'both_inserted';
  const hasEqualValues =
    isForRules && editable.some((column) => valueOf(conflict.source, column) === valueOf(conflict.target, column));

  function choose(next: Choice) {
    const initial = Object.fromEntries(editable.map((column) => [column, valueOf(conflict.target, column) ?? null]));
    props.onChange({ version, choice: next, values: next === 'edit' ? (values ?? initial) : undefined });
  }
  const edit = (column: string, value: string | null) =>
    props.onChange({ version, choice: 'edit', values: { ...values, [column]: value } });

  function cell(column: string, side: 'base' | 'target' | 'source') {
    const value = valueOf(conflict[side], column);
    const isConflicting = conflicting.includes(column) || conflict.source === null || conflict.target === null;
    return (
      <td
        key={side}
        className={conflict[side] && value !== valueOf(conflict.base, column) ? 'cell-changed' : undefined}
        data-chosen={(isConflicting && choice === side) || undefined}
      >
        <Value column={column} value={value} isTruncated={truncated.includes(column)} />
      </td>
    );
  }

  function editor(column: string) {
    // An edit that was made through the API can also set other columns, or leave a conflicting one as it is.
    const edited = valueOf(values, column);
    if (!editable.includes(column) && edited === undefined) return undefined;
    const value = edited === undefined ? valueOf(conflict.target, column) : edited;
    return (
      <div className="row">
        <Textarea
          className="grow"
          size="xs"
          miw={120}
          my={3}
          autosize
          maxRows={6}
          aria-label={`New value of ${column}`}
          classNames={{ input: 'mono' }}
          disabled={value === null || isLocked}
          value={value ?? ''}
          onChange={(event) => edit(column, event.target.value)}
        />
        <Checkbox
          size="xs"
          label="NULL"
          disabled={isLocked}
          checked={value === null}
          onChange={(event) => edit(column, event.target.checked ? null : '')}
        />
      </div>
    );
  }

  const sides = ['base', 'target', 'source'] as const;
  return (
    <div className="card conflict" role="group" aria-label={`Conflict in ${title}`}>
      <div className="card-header">
        <div className="grow">
          <h2 className="mono breakable">{title}</h2>
          <p className="dim small">
            {explain(conflict)}{' '}
            {hasEqualValues &&
              'An equal value can be the same change, or two changes that must both count, such as two sales from a stock. '}
            {conflict.stale && 'The row has changed since the last choice, so choose again.'}
          </p>
        </div>
        {draft ? <Tag>Unsaved</Tag> : choice ? <Tag tone="good">Resolved</Tag> : <Tag tone="warn">Unresolved</Tag>}
      </div>
      <div className="scroll" tabIndex={0} hidden={!conflict.base && !conflict.source && !conflict.target}>
        <table className="values">
          <thead>
            <tr>
              <th>Column</th>
              {sides.map((side) => (
                <th key={side}>
                  {request.kind === 'merge' ? names[side] : capitalize(names[side])}
                  {!conflict[side] && <span className="grid-type">no row</span>}
                </th>
              ))}
              {choice === 'edit' && <th>New value</th>}
            </tr>
          </thead>
          <tbody>
            {conflict.columns.map((column) => (
              <tr key={column}>
                <th scope="row" className="label">
                  {column} {conflicting.includes(column) && <Tag tone="warn">Conflict</Tag>}
                </th>
                {sides.map((side) => cell(column, side))}
                {choice === 'edit' && <td>{editor(column)}</td>}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      <div className="row conflict-choice" role="radiogroup" aria-label="Choice">
        {(
          [
            ['target', `Keep ${names.target}`],
            ['source', `Take ${names.source}`],
            ['edit', 'Edit the values'],
          ] as const
        ).map(
          ([value, label]) =>
            choices.includes(value) && (
              <Radio
                key={value}
                size="xs"
                name={conflict.id}
                label={label}
                disabled={isLocked}
                checked={choice === value}
                onChange={() => choose(value)}
              />
            ),
        )}
        {isAdmin && isForRules && conflicting.length > 0 && (
          <ActionButton
            variant="subtle"
            size="compact-xs"
            ml="auto"
            action={() =>
              editRules(
                project.id,
                conflicting.map((column) => ({ table, column })),
              )
            }
          >
            Decide by a rule
          </ActionButton>
        )}
      </div>
    </div>
  );
}
