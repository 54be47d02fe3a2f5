// Completes keywords, and the schemas, tables, columns and functions of the catalog.

import { type Completion, type CompletionSource, ifNotIn } from '@codemirror/autocomplete';
import {
  PostgreSQL,
  SQLDialect,
  type SQLNamespace,
  keywordCompletionSource,
  schemaCompletionSource,
} from '@codemirror/lang-sql';
import type { Catalog, Table } from '../../postgres/catalog';
import { quoteName } from '../../postgres/quote';
import { splitStatements, statementAt } from '../../postgres/statements';

// CodeMirror's own list has all words of the SQL standard, so it would color column names such as "name" and "id".
const KEYWORDS = `add all alter analyze and any array as asc begin between by call cascade case cast check column
  comment commit concurrently conflict constraint copy create cross cube current_date current_timestamp
  current_user database
  declare default deferrable delete desc distinct do drop else end except execute exists explain extension fetch filter
  for foreign from full function generated always grant group grouping having identity if ilike in index inner insert
  intersect into is join key language lateral left like limit lock locked matched materialized merge natural not nothing
  nulls offset on only or order outer over partition policy prepare primary procedure recursive references refresh
  release rename replace reset returning returns revoke right rollback rollup savepoint schema select sequence set show
  skip table temporary then to trigger truncate union unique update using vacuum values view when where window with`;
const TYPES = `bigint bigserial boolean bytea char date double precision inet int integer interval json jsonb numeric
  real serial smallint text time timestamp timestamptz uuid varchar`;
const words = (list: string) => list.replace(/\s+/g, ' ');
const dialect = SQLDialect.define({ ...PostgreSQL.spec, keywords: words(KEYWORDS), types: words(TYPES) });

const CONTEXT_CHARACTERS = 5000;

function columnsOf(table: Table): Completion[] {
  return table.columns.map(({ name, type }) => ({ label: name, apply: quoteName(name), detail: type, boost: 2 }));
}

/** Offers functions, and the columns of the tables that the statement names, without a table name before them. */
function unqualifiedNames({ tables, functions }: Catalog): CompletionSource {
  const functionOptions = functions.map((label) => ({ label, detail: 'function', boost: -20 }));
  return (context) => {
    const word = context.matchBefore(/[\w$]*/)!;
    if ((word.text === '' && !context.explicit) || /^\d/.test(word.text) || context.matchBefore(/\.[\w$]*/))
      return null;
    const start = Math.max(0, context.pos - CONTEXT_CHARACTERS);
    const nearby = splitStatements(context.state.sliceDoc(start, context.pos + CONTEXT_CHARACTERS));
    const names = new Set(
      statementAt(nearby, context.pos - start)
        ?.text.toLowerCase()
        .split(/[^\w$]+/),
    );
    const columns = tables.filter((table) => names.has(table.name.toLowerCase())).flatMap(columnsOf);
    const prefix = word.text.toLowerCase();
    return {
      from: word.from,
      options: [
        ...columns,
        ...(prefix.length < 2 ? [] : functionOptions.filter(({ label }) => label.startsWith(prefix))),
      ],
    };
  };
}

export function sqlLanguage(catalog: Catalog | undefined) {
  const sources = [keywordCompletionSource(dialect, true)];
  if (catalog) {
    const schema: Record<string, SQLNamespace> = {};
    const escape = (name: string) => name.replaceAll('.', '\\.');
    for (const table of catalog.tables) {
      const self = { label: table.name, apply: quoteName(table.name), detail: 'table', boost: 1 };
      schema[`${escape(table.schema)}.${escape(table.name)}`] = { self, children: columnsOf(table) };
    }
    const outsideText = (source: CompletionSource) => ifNotIn(['String', 'LineComment', 'BlockComment'], source);
    sources.push(
      outsideText(schemaCompletionSource({ dialect, schema, defaultSchema: 'public' })),
      outsideText(unqualifiedNames(catalog)),
    );
  }
  return [dialect.language, ...sources.map((autocomplete) => dialect.language.data.of({ autocomplete }))];
}
