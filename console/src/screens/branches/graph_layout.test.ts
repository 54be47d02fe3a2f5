import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Branch } from '../../api/types';
import { layOut, ticks } from './graph_layout';

const time = (ms: number) => new Date(ms).toISOString();
const branch = (id: string, parent_id: string | undefined, created: number, rest = {}) =>
  ({ id, name: id, parent_id, created_at: time(created), ...rest }) as Branch;
const names = (branches: Branch[], search?: string) =>
  layOut(branches, search).map((lane) => ' '.repeat(lane.depth) + lane.branch.name);

test('no fork crosses the lane of another branch', () => {
  let seed = 1;
  const random = (limit: number) => (seed = (seed * 48271) % 2147483647) % limit;
  const branches = [branch('0', undefined, 0)];
  for (let id = 1; id < 1000; id++) branches.push(branch(String(id), String(random(id)), id));
  const lanes = layOut(branches);
  assert.equal(lanes.length, 1000);
  for (const [index, { branch, parent, start }] of lanes.entries()) {
    if (parent === undefined) continue;
    assert.equal(lanes[parent]!.branch.id, branch.parent_id);
    assert.ok(lanes.slice(parent + 1, index).every((between) => between.start >= start));
  }
});

test('a chain of any length is laid out', () => {
  const chain = Array.from({ length: 20_000 }, (_, id) => branch(String(id), String(id - 1), id));
  assert.equal(layOut(chain).at(-1)!.depth, 19_999);
});

test('a search keeps the ancestors of its matches', () => {
  const branches = [
    branch('main', undefined, 0),
    branch('a', 'main', 1),
    branch('b', 'main', 2),
    branch('fix', 'a', 3),
  ];
  assert.deepEqual(names(branches), ['main', ' b', ' a', '  fix']);
  assert.deepEqual(names(branches, 'FI'), ['main', ' a', '  fix']);
});

test('after a restore, the backup has the old history', () => {
  const lanes = layOut([branch('main', 'backup', 10, { parent_timestamp: time(50) }), branch('backup', undefined, 90)]);
  assert.deepEqual(
    lanes.map((lane) => [lane.branch.name, lane.start]),
    [
      ['backup', 10],
      ['main', 50],
    ],
  );
});

test('ticks are round and few', () => {
  assert.deepEqual(ticks({ from: 1500, to: 61_000 }, 5).times, [15_000, 30_000, 45_000, 60_000]);
  for (let span = 1000; span < 1e11; span *= 1.7) assert.ok(ticks({ from: 0, to: span }, 8).times.length <= 8);
});
