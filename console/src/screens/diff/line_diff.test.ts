import assert from 'node:assert/strict';
import { test } from 'node:test';
import { diffLines } from './line_diff';

const SIGNS = { added: '+', removed: '-', same: ' ' };
const render = (a: string, b: string) => diffLines(a, b).map(({ change, text }) => SIGNS[change] + text);

test('only the lines that differ are marked', () => {
  assert.deepEqual(render('a\nb\nc\nd\n', 'a\nx\nc\nd\ne'), [' a', '-b', '+x', ' c', ' d', '+e']);
  assert.deepEqual(render('', 'a'), ['+a']);
  assert.deepEqual(render('a\n\nb', ''), ['-a', '-', '-b']);
});

test('both texts can be read from the result, also if they are too long to be compared', () => {
  for (const length of [50, 3000]) {
    const [a, b] = [3, 7].map((step) => Array.from({ length }, (_, index) => `line ${(index * step) % 11}`));
    const lines = diffLines(a!.join('\n'), b!.join('\n'));
    const without = (change: string) => lines.filter((line) => line.change !== change).map(({ text }) => text);
    assert.deepEqual([without('added'), without('removed')], [a, b]);
  }
});
