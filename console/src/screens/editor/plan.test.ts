import assert from 'node:assert/strict';
import { test } from 'node:test';
import { allNodes, parsePlan } from './plan';

const node = (type: string, time: number, loops: number, rest = {}) => ({
  'Node Type': type,
  'Actual Total Time': time,
  'Actual Loops': loops,
  'Actual Rows': 1,
  'Plan Rows': 1,
  ...rest,
});
const nodesOf = (Plan: object) => allNodes(parsePlan(JSON.stringify([{ Plan }]))!.root);

test('the time of a node counts its loops, but not its children or parallel workers', () => {
  const join = node('Nested Loop', 90, 3, {
    'Join Type': 'Left',
    Plans: [node('Seq Scan', 20, 3), node('Index Scan', 0.5, 300)],
  });
  const nodes = nodesOf(node('Gather', 100, 1, { 'Workers Launched': 2, Plans: [join] }));
  assert.deepEqual(
    nodes.map((each) => [each.title, each.self]),
    [
      ['Gather', 10],
      ['Nested Loop Left Join', 20],
      ['Seq Scan', 20],
      ['Index Scan', 50],
    ],
  );
});

test('a wrong estimate is reported, unless a limit explains it', () => {
  const scan = node('Seq Scan', 1, 1, { 'Plan Rows': 5000 });
  assert.deepEqual(nodesOf(scan)[0]!.warnings, ['5000× fewer rows than estimated']);
  assert.deepEqual(nodesOf(node('Limit', 1, 1, { Plans: [scan] }))[1]!.warnings, []);
});

test('other text is no plan', () => {
  for (const text of ['Seq Scan on t', '[]', '[{"Plan": 1}]', 'null']) assert.equal(parsePlan(text), undefined);
});
