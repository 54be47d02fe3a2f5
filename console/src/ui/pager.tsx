import { ChevronLeft, ChevronRight } from 'lucide-react';
import type { ReactNode } from 'react';
import { IconButton } from './layout';

export interface Pages {
  /** The cursors that led to the current page, with its own at the end. The first page has none. */
  cursors: string[];
  setCursors(cursors: string[]): void;
}

/** A status bar with the buttons for a list that the API pages by a cursor. `next` is missing on the last page. */
export function Pager({ cursors, setCursors, next, children }: Pages & { next?: string; children?: ReactNode }) {
  return (
    <div className="statusbar">
      <span className="nowrap">Page {cursors.length + 1}</span>
      <IconButton
        icon={ChevronLeft}
        label="Previous page"
        disabled={cursors.length === 0}
        onClick={() => setCursors(cursors.slice(0, -1))}
      />
      <IconButton
        icon={ChevronRight}
        label="Next page"
        disabled={!next}
        onClick={() => setCursors([...cursors, next!])}
      />
      {children}
    </div>
  );
}
