// Splits a script into statements, by the same rules as psql.

export interface Statement {
  /** The statement without leading comments and without its semicolon. */
  text: string;
  /** Its offset in the script, in UTF-16 code units. */
  from: number;
}

const TOKEN = new RegExp(
  [
    /\s+|--[^\r\n]*|\/\*/,
    /[eE]'(?:[^'\\]+|\\[^]?|'')*'?/,
    /'[^']*'?|"[^"]*"?/,
    /\$(?:[A-Za-z_\x80-\uffff][\w\x80-\uffff]*)?\$/,
    /[A-Za-z_\x80-\uffff][\w$\x80-\uffff]*/,
    /[^]/,
  ]
    .map((part) => part.source)
    .join('|'),
  'y',
);

function endOfComment(script: string, start: number) {
  const delimiter = /\/\*|\*\//g;
  delimiter.lastIndex = start;
  for (let depth = 0, found; (found = delimiter.exec(script));) {
    depth += found[0] === '/*' ? 1 : -1;
    if (depth === 0) return delimiter.lastIndex;
  }
  return script.length;
}

/** Yields all tokens except white space and comments. A backslash command is one token. */
function* tokens(script: string) {
  for (let from = 0, to = 0; from < script.length; from = to) {
    TOKEN.lastIndex = from;
    const token = TOKEN.exec(script)![0];
    const endOf = (terminator: string) => {
      const at = script.indexOf(terminator, from + token.length);
      return at < 0 ? script.length : at + terminator.length;
    };
    if (token === '/*') to = endOfComment(script, from);
    else if (token === '\\') to = endOf('\n');
    else if (token.length > 1 && token[0] === '$') to = endOf(token);
    else to = from + token.length;
    if (!/^(\s|--|\/\*)/.test(token)) yield { token: token.toLowerCase(), from, to };
  }
}

export function splitStatements(script: string): Statement[] {
  const statements: Statement[] = [];
  let start = -1;
  let end = 0;
  let firstWords: string[] = [];
  let parentheses = 0;
  let blocks = 0; // The depth of BEGIN ATOMIC and CASE in the body of a routine.
  const finish = () => {
    if (start >= 0) statements.push({ text: script.slice(start, end), from: start });
    [start, firstWords, parentheses, blocks] = [-1, [], 0, 0];
  };
  for (const { token, from, to } of tokens(script)) {
    if (token === '\\' && start < 0) {
      statements.push({ text: script.slice(from, to).replace(/[\s;]+$/, ''), from });
    } else if (token === ';' && parentheses === 0 && blocks === 0) {
      finish();
    } else {
      if (start < 0) start = from;
      end = to;
      if (firstWords.length < 4) firstWords.push(token);
      if (token === '(') parentheses++;
      if (token === ')' && parentheses > 0) parentheses--;
      if (
        parentheses === 0 &&
        /^(begin|case|end)$/.test(token) &&
        /^create (or replace )?(function|procedure)/.test(firstWords.join(' '))
      ) {
        if (token === 'begin' || (token === 'case' && blocks > 0)) blocks++;
        else if (token === 'end' && blocks > 0) blocks--;
      }
    }
  }
  finish();
  return statements;
}

/** Returns the statement that contains `offset`, or else the one before it, or else the first one. */
export function statementAt(statements: Statement[], offset: number): Statement | undefined {
  return statements.findLast((statement) => statement.from <= offset) ?? statements[0];
}

/** Returns the part of the script to underline for an error at `position` (see Notice) of `statement`. */
export function errorRange({ text, from }: Statement, position?: number) {
  if (!position || position < 1) return { from, to: from + text.length };
  const offset = Math.min([...text].slice(0, position - 1).join('').length, text.length - 1);
  const [word] = /^("[^"]*"|'[^']*'|[\p{L}\p{N}_.$]+|[^])/u.exec(text.slice(offset))!;
  return { from: from + offset, to: from + offset + word.length };
}
