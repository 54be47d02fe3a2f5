// A list of sections at the side, and the chosen section next to it. The diff and the merge review are built from it.

import type { LucideIcon } from 'lucide-react';
import { Fragment, type ReactNode, useState } from 'react';
import type { Pages } from '../../ui/pager';
import { setParameters, useParameters } from '../../ui/url';
import { VirtualList } from '../../ui/virtual_list';

export interface Section {
  id: string;
  group: string;
  title: string;
  icon: LucideIcon;
  badge?: ReactNode;
  content(pages: Pages): ReactNode;
}

/** The chosen section, and the page in it. */
interface Place {
  section?: string;
  cursors: string[];
}
export type PlaceState = readonly [Place, (place: Place) => void];

export function usePlaceInUrl(): PlaceState {
  const { section, cursors } = useParameters();
  return [
    { section, cursors: cursors?.split(' ') ?? [] },
    (place) => setParameters({ section: place.section, cursors: place.cursors.join(' ') }),
  ];
}

/** For a diff in a dialog or a panel, which ends with it. */
export const useLocalPlace = (): PlaceState => useState<Place>({ cursors: [] });

/** Shows the section `fallback`, or else the first one, until the user has chosen. `sections` must not be empty. */
export function Sections(props: { sections: Section[]; place: PlaceState; fallback?: string }) {
  const { sections } = props;
  const [place, setPlace] = props.place;
  const find = (wanted?: string) => sections.find(({ id }) => id === wanted);
  const current = find(place.section) ?? find(props.fallback) ?? sections[0]!;
  const pages: Pages = {
    cursors: current.id === place.section ? place.cursors : [],
    setCursors: (cursors) => setPlace({ section: current.id, cursors }),
  };
  const lines = sections.flatMap((section, index) =>
    section.group === sections[index - 1]?.group ? [section] : [section.group, section],
  );
  return (
    <div className="split">
      <nav className="side sections" aria-label="Sections">
        <VirtualList items={lines} height={30}>
          {(line) =>
            typeof line === 'string' ? (
              <div className="item-group truncate">{line}</div>
            ) : (
              <button
                type="button"
                className="plain item"
                aria-current={line === current || undefined}
                onClick={() => setPlace({ section: line.id, cursors: [] })}
              >
                <line.icon />
                <span className="grow truncate" title={line.title}>
                  {line.title}
                </span>
                {line.badge}
              </button>
            )
          }
        </VirtualList>
      </nav>
      <div className="fill">
        <Fragment key={current.id}>{current.content(pages)}</Fragment>
      </div>
    </div>
  );
}
