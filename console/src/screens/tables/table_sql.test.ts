import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Table, TableColumn } from '../../postgres/catalog';
import { cellValue, editStatements, parseFilters, selectSql } from './table_sql';

const tableWith = (...keys: string[]) =>
  ({
    schema: 'public',
    name: 'Order',
    columns: ['shop', 'id', 'no"te'].map((name) => ({ name, isKey: keys.includes(name) })),
  }) as Table;
const table = tableWith('shop', 'id');

test('edits name the old key and only the changed columns', () => {
  const statements = editStatements(table, [
    { values: ['a', undefined, null] },
    { values: [undefined, undefined, undefined] },
    { original: ['a', '1', null], values: ['a', '2', "it's"] },
    { original: ['a', '3', ''], values: ['a', '3', ''] },
    { original: ['a', '4', ''] },
  ]);
  assert.deepEqual(statements, [
    `DELETE FROM public."Order" WHERE shop = 'a' AND id = '4'`,
    `UPDATE public."Order" SET id = '2', "no""te" = 'it''s' WHERE shop = 'a' AND id = '1'`,
    `INSERT INTO public."Order" (shop, "no""te") VALUES ('a', NULL)`,
    `INSERT INTO public."Order" DEFAULT VALUES`,
  ]);
});

test('a row without a key is never changed', () => {
  assert.throws(() => editStatements(tableWith(), [{ original: ['a', '1', ''] }]));
});

test('an emptied cell is NULL, except in a column of strings', () => {
  assert.deepEqual(
    [true, false].map((isText) => cellValue({ isText } as TableColumn, '')),
    ['', null],
  );
});

test('a link cannot put SQL into a filter', () => {
  const filters = [
    { column: 'id', operator: '= 1; DROP TABLE t --', value: '' },
    { column: 'f()', operator: '=', value: '' },
    { column: 'id', operator: '=', value: ["'"] },
    { column: 'shop', operator: 'contains', value: "5%'" },
  ];
  assert.equal(
    selectSql(table, parseFilters(JSON.stringify(filters), table), { column: 'id', descending: true }),
    `SELECT shop, id, "no""te"\nFROM public."Order"\nWHERE shop::text ILIKE E'%5\\\\%''%'\nORDER BY id DESC, shop`,
  );
  for (const json of ['{', '1', '[null]']) assert.deepEqual(parseFilters(json, table), []);
});
