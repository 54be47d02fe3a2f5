// The columns of a branch with their masking rules. Reading the columns wakes the endpoint, so no timer repeats it.

import { Button, NativeSelect, TextInput } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { Table2, TriangleAlert } from 'lucide-react';
import { change, request } from '../../api/client';
import { branchPath, useApi } from '../../api/queries';
import type { Branch } from '../../api/types';
import { useProjectScope } from '../../shell/scope';
import { notify } from '../../ui/dialogs';
import { capitalize, plural } from '../../ui/format';
import { List, Note, Tag } from '../../ui/layout';
import { ActionButton, Empty, Loaded } from '../../ui/states';
import { Store, useStore } from '../../ui/store';
import { type Section, Sections, usePlaceInUrl } from '../diff/sections';
import {
  type ColumnName,
  KINDS,
  type Kind,
  type Rule,
  type RuleDrafts,
  applyDrafts,
  isHash,
  keyOf,
  ruleFor,
  tableOf,
} from './rule_edits';

interface Column extends ColumnName {
  type: string;
  kinds: Kind[];
  kind: Kind | null;
  origin: 'rule' | 'foreign_key' | 'parent_table' | 'table' | 'generated' | null;
  references?: string;
  needs_rule: boolean;
}

interface Columns {
  columns: Column[];
  problems: string[];
}

const draftsByBranch = new Store(new Map<string, RuleDrafts>());
const NO_DRAFTS: RuleDrafts = new Map();

addEventListener('beforeunload', (event) => {
  if ([...draftsByBranch.get().values()].some((drafts) => drafts.size > 0)) event.preventDefault();
});

/** The drafts last while the user looks at other screens. */
export function useRuleDrafts(branch: Branch) {
  const set = (drafts: RuleDrafts) => draftsByBranch.set(new Map(draftsByBranch.get()).set(branch.id, drafts));
  return [useStore(draftsByBranch).get(branch.id) ?? NO_DRAFTS, set] as const;
}

export function Rules() {
  const { branch } = useProjectScope();
  const columns = useQuery({
    queryKey: ['sql', branch.id, 'masking_columns'],
    queryFn: () => request<Columns>('GET', `${branchPath(branch)}/masking_columns`),
  });
  const rules = useApi<{ masking_rules: Rule[] }>(`${branchPath(branch)}/masking_rules`);
  return (
    <Loaded query={columns} label="Reading the columns">
      {(data) => (
        <Loaded query={rules}>
          {({ masking_rules }) => <Editor {...data} stored={masking_rules} reload={columns.refetch} />}
        </Loaded>
      )}
    </Loaded>
  );
}

function Editor({ columns, problems, stored, reload }: Columns & { stored: Rule[]; reload(): Promise<unknown> }) {
  const { branch } = useProjectScope();
  const [drafts, setDrafts] = useRuleDrafts(branch);
  const place = usePlaceInUrl();
  const rules = new Map(applyDrafts(stored, drafts).map((rule) => [keyOf(rule), rule]));
  const edit = (edits: [ColumnName, Rule | null][]) =>
    setDrafts(new Map([...drafts, ...edits.map(([column, rule]) => [keyOf(column), rule] as const)]));
  const tableKind = (column: Column) => rules.get(keyOf(tableOf(column)))?.kind;
  function lacksRule(column: Column) {
    if (rules.has(keyOf(column))) return false;
    // The server's result already includes a saved rule of the table.
    if (tableKind(column)) return column.needs_rule && !drafts.has(keyOf(tableOf(column)));
    return column.needs_rule || column.origin === 'table' || (column.origin === 'rule' && !column.references);
  }

  async function save() {
    // The request replaces all rules, so it starts from the newest ones, which somebody else may have changed.
    const path = `${branchPath(branch)}/masking_rules`;
    const { masking_rules } = await request<{ masking_rules: Rule[] }>('GET', path);
    await change('PATCH', path, { masking_rules: applyDrafts(masking_rules, drafts) });
    await reload();
    setDrafts(NO_DRAFTS);
    notify('Saved the rules.');
  }

  function ruleFields(column: Column) {
    const rule = rules.get(keyOf(column));
    if (column.origin === 'generated' && !rule) return <span className="dim">Computed from the other columns</span>;
    const inherited = column.references
      ? `As ${column.references}`
      : column.origin === 'parent_table'
        ? 'As in the parent table'
        : tableKind(column) && 'As the whole table';
    return (
      <div className="row">
        <NativeSelect
          size="xs"
          w={220}
          aria-label={`Rule for ${column.column_name}`}

          value={rule?.kind ?? ''}
          data={[
            { value: '', label: inherited || 'No rule' },
            ...[...new Set([...column.kinds, ...(rule ? [rule.kind] : [])])].map((value) => ({
              value,
              label: KINDS[value],
            })),
          ]}
          onChange={({ target }) => {
            const kind = target.value as Kind | '';
            edit([[column, kind ? ruleFor(column, kind, isHash(kind) ? rule?.join_group : '') : null]]);
          }}
        />
        {rule && isHash(rule.kind) && (
          <TextInput
            size="xs"
            w={220}
            aria-label={`Join group of ${column.column_name}`}
            placeholder="Join group (optional)"
            autoComplete="off"
            value={rule.join_group ?? ''}
            onChange={({ target }) => edit([[column, ruleFor(column, rule.kind, target.value)]])}
          />
        )}
        {(rule?.kind === 'constant' || rule?.kind === 'expression') && (
          <TextInput
            size="xs"
            w={220}
            aria-label={`${capitalize(rule.kind)} for ${column.column_name}`}
            classNames={{ input: 'mono' }}
            placeholder={rule.kind === 'constant' ? 'The value, without quotes' : 'left(city, 1)'}
            autoComplete="off"

            value={rule.masking_value ?? rule.masking_function ?? ''}
            onChange={({ target }) => edit([[column, ruleFor(column, rule.kind, target.value)]])}
          />
        )}
      </div>
    );
  }

  function state(column: Column) {
    if (lacksRule(column)) return <Tag tone="warn">Needs a rule</Tag>;
    if (tableKind(column) === 'empty' || (drafts.size === 0 && column.kind === 'empty'))
      return <Tag tone="good">No rows</Tag>;
    // Only the server knows which rule a column inherits, so that is unknown until the edits are saved.
    const kind = rules.get(keyOf(column))?.kind ?? (drafts.size > 0 ? null : column.kind);
    return kind && (kind === 'keep' ? <Tag>Copied unchanged</Tag> : <Tag tone="good">Masked</Tag>);
  }

  const tables = new Map<string, Column[]>();
  for (const column of columns) {
    const id = JSON.stringify([column.database_name, column.schema_name, column.table_name]);
    if (!tables.get(id)?.push(column)) tables.set(id, [column]);
  }
  const sections = [...tables].map(([id, own]): Section => {
    const { database_name, schema_name, table_name } = own[0]!;
    const missing = own.filter(lacksRule);
    return {
      id,
      group: `${database_name} · ${schema_name}`,
      title: table_name,
      icon: Table2,
      badge: missing.length > 0 && <Tag tone="warn">{missing.length}</Tag>,
      content: () => (
        <>
          <div className="toolbar diff-summary">
            <h2 className="grow truncate">
              <span className="dim">{schema_name}.</span>
              {table_name}
            </h2>
            <NativeSelect
              w={220}
              aria-label="Rule of the whole table"
              value={tableKind(own[0]!) ?? ''}
              data={[
                { value: '', label: 'A rule for each column' },
                { value: 'keep', label: 'Keep columns without a rule' },
                { value: 'empty', label: 'Copy no rows' },
              ]}
              onChange={({ target }) =>
                edit([[tableOf(own[0]!), target.value ? ruleFor(tableOf(own[0]!), target.value as Kind) : null]])
              }
            />
            {missing.length > 0 && (
              <Button onClick={() => edit(missing.map((column) => [column, ruleFor(column, 'keep')]))}>
                Keep the remaining columns
              </Button>
            )}
          </div>
          <List
            items={own}
            itemKey={({ column_name }) => column_name}
            columns={[
              { title: 'Column', cell: (column) => <span className="strong">{column.column_name}</span> },
              { title: 'Type', cell: ({ type }) => <code className="dim">{type}</code> },
              { title: 'Rule', cell: ruleFields },
              { title: 'In the copy', right: true, cell: state },
            ]}
          />
        </>
      ),
    };
  });

  const known = new Set([...columns, ...columns.map(tableOf)].map(keyOf));
  const obsolete = [...rules.values()].filter((rule) => !known.has(keyOf(rule)));
  if (problems.length > 0)
    sections.unshift({
      id: 'problems',
      group: 'Before you copy',
      title: 'Problems',
      icon: TriangleAlert,
      badge: <Tag tone="bad">{problems.length}</Tag>,
      content: () => (
        <div className="scroll" tabIndex={0}>
          <div className="stack padded">
            {problems.map((problem, index) => (
              <Note key={index} tone="warn">
                {capitalize(problem)}
              </Note>
            ))}
            {obsolete.length > 0 && (
              <div>
                <Button onClick={() => edit(obsolete.map((rule) => [rule, null]))}>
                  Remove {plural(obsolete.length, 'rule')} without a column
                </Button>
              </div>
            )}
          </div>
        </div>
      ),
    });

  const missingCount = columns.filter(lacksRule).length;
  return (
    <>
      {sections.length === 0 ? (
        <Empty icon={Table2} title="This branch has no tables" />
      ) : (
        <Sections sections={sections} place={place} />
      )}
      <div className="row review-footer">
        <span className="grow dim" role="status">
          {missingCount > 0
            ? `${plural(missingCount, 'column has', 'columns have')} no rule. An anonymized branch needs one for each column.`
            : 'Every column has a rule.'}
        </span>
        {drafts.size > 0 && (
          <>
            <span className="strong">{plural(drafts.size, 'unsaved change')}</span>
            <Button onClick={() => setDrafts(NO_DRAFTS)}>Discard</Button>
            <ActionButton variant="filled" action={save}>
              Save the rules
            </ActionButton>
          </>
        )}
      </div>
    </>
  );
}
