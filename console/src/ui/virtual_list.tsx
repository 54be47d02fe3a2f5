import { useVirtualizer } from '@tanstack/react-virtual';
import { type ReactNode, useRef } from 'react';

/** A scrolling list that renders only the visible items, each `height` pixels high. */
export function VirtualList<T>({
  items,
  height,
  children,
}: {
  items: T[];
  height: number;
  children(item: T): ReactNode;
}) {
  const scroller = useRef<HTMLDivElement>(null);
  const list = useVirtualizer({
    count: items.length,
    getScrollElement: () => scroller.current,
    estimateSize: () => height,
    overscan: 8,
  });
  return (
    <div className="scroll" ref={scroller}>
      <div style={{ position: 'relative', height: list.getTotalSize(), margin: '0 8px 8px' }}>
        {list.getVirtualItems().map(({ index, start }) => (
          <div key={index} style={{ position: 'absolute', inset: `${start}px 0 auto`, height }}>
            {children(items[index]!)}
          </div>
        ))}
      </div>
    </div>
  );
}
