import assert from 'node:assert/strict';
import { test } from 'node:test';
import { applyDrafts, keyOf, ruleFor } from './rule_edits';

const column = (table_name: string, column_name: string) => ({
  database_name: 'app',
  schema_name: 'public',
  table_name,
  column_name,
});

test('an edit replaces or removes the rule of its own column only', () => {
  const [first, second, third] = [column('a.b', 'c'), column('a', 'b.c'), column('a', 'd')];
  const stored = [ruleFor(first, 'keep'), ruleFor(second, 'email'), ruleFor(third, 'null')];
  const drafts = new Map([
    [keyOf(first), ruleFor(first, 'constant', 'x')],
    [keyOf(third), null],
  ]);
  assert.deepEqual(applyDrafts(stored, drafts), [stored[1], { ...first, kind: 'constant', masking_value: 'x' }]);
});
