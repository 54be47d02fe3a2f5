import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatBytes, formatDuration, formatTime, parseTime, revealControls } from './format';

test('a time is read as it is shown, and as PostgreSQL prints it', () => {
  process.env.TZ = 'Asia/Kolkata';
  const time = Date.UTC(2026, 10, 22, 6, 0, 0, 123);
  assert.equal(formatTime(time, true), '2026-11-22 11:30:00.123');
  for (const text of ['2026-11-22 11:30:00.123', '2026-11-22 07:00:00.123456+01', '2026-11-22T06:00:00.123Z']) {
    assert.equal(parseTime(text), time);
  }
  for (const text of ['', 'yesterday', '2026-13-01 00:00', '1/2']) assert.equal(parseTime(text), undefined);
  assert.equal(formatTime('1/2'), '1/2');
});

test('sizes and durations have at most three digits', () => {
  assert.deepEqual([0, 8192, 1.5 * 2 ** 30, null].map(formatBytes), ['0 B', '8 kB', '1.5 GB', '–']);
  assert.deepEqual([0.1234, 1500, 300_000].map(formatDuration), ['0.123 ms', '1.5 s', '5 min']);
});

test('SQL cannot hide a statement behind a carriage return or reorder its text', () => {
  assert.equal(revealControls('-- a\rDROP\r\n\tb\u202e\x1bé'), '-- a\nDROP\n\tb\\u{202e}\\u{1b}é');
});
