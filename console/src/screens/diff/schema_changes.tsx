import type { SchemaChange } from '../../api/changes';
import { Pager, type Pages } from '../../ui/pager';
import { diffLines } from './line_diff';
import { ChangeTag } from './values';

const PAGE_CHANGES = 50;
const ELEMENTS = { added: 'ins', removed: 'del', same: 'span' } as const;

export function SchemaChanges({ changes, pages }: { changes: SchemaChange[]; pages: Pages }) {
  const start = pages.cursors.length * PAGE_CHANGES;
  const end = start + PAGE_CHANGES;
  return (
    <>
      <div className="scroll" tabIndex={0} key={start}>
        <div className="stack padded">
          {changes.slice(start, end).map((change, index) => (
            <div className="card" key={index}>
              <div className="card-header">
                <ChangeTag change={change.change} />
                <span className="dim">{change.kind.replaceAll('_', ' ')}</span>
                <code className="strong breakable">{change.name}</code>
                {change.old_name && change.old_name !== change.name && (
                  <span className="dim breakable">
                    was <code>{change.old_name}</code>
                  </span>
                )}
              </div>
              <pre className="definition">
                {diffLines(change.old_definition ?? '', change.new_definition ?? '').map(({ change, text }, line) => {
                  const Element = ELEMENTS[change];
                  return <Element key={line}>{text || ' '}</Element>;
                })}
              </pre>
            </div>
          ))}
        </div>
      </div>
      {changes.length > PAGE_CHANGES && <Pager {...pages} next={end < changes.length ? String(end) : undefined} />}
    </>
  );
}
