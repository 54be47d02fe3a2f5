import { Checkbox } from '@mantine/core';
import type { SourceProblem } from '../../api/types';
import { CodeBlock, Tag } from '../../ui/layout';

/** The levels, with the most urgent one first. */
const LEVELS = [
  { level: 'blocker', tone: 'bad', title: 'Must be fixed' },
  { level: 'risk', tone: 'warn', title: 'Risk' },
  { level: 'warning', tone: 'warn', title: 'Warning' },
  { level: 'note', tone: 'neutral', title: 'Note' },
] as const;

interface Props {
  problems: SourceProblem[];
  /** The ids of the accepted risks. With `onAccept`, the user can change them. */
  accepted: string[];
  onAccept?(ids: string[]): void;
}

/** Lists the problems of a source, each with the SQL that fixes it there. */
export function Problems({ problems, accepted, onAccept }: Props) {
  return LEVELS.flatMap(({ level, tone, title }) =>
    problems
      .filter((each) => each.level === level)
      .map(({ id, message, fix }, index) => (
        <div
          key={`${level} ${index}`}
          className="row"
          style={{ alignItems: 'flex-start' }}
          role="group"
          aria-label={id}
        >
          <div style={{ flex: '0 0 100px' }}>
            <Tag tone={tone}>{level === 'risk' && accepted.includes(id) ? 'Accepted risk' : title}</Tag>
          </div>
          <div className="stack grow" style={{ gap: 8 }}>
            <p>{message}</p>
            {fix && <CodeBlock whole text={fix} />}
            {level === 'risk' && onAccept && (
              <Checkbox
                label="Accept this risk"
                checked={accepted.includes(id)}
                onChange={(event) =>
                  onAccept(event.target.checked ? [...accepted, id] : accepted.filter((each) => each !== id))
                }
              />
            )}
          </div>
        </div>
      )),
  );
}
