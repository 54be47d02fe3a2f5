// Draws the lanes of the branches. Only the visible lanes are in the document, however many branches there are.

import { useElementSize } from '@mantine/hooks';
import { useVirtualizer } from '@tanstack/react-virtual';
import { Shield } from 'lucide-react';
import { type KeyboardEvent, type MouseEvent, useEffect, useRef } from 'react';
import type { Branch, Endpoint } from '../../api/types';
import { DAY, MINUTE, formatRelative, formatTime } from '../../ui/format';
import { Tag } from '../../ui/layout';
import { endpointState } from '../project/endpoint_status';
import { type Lane, type TimeRange, positionOf, ticks } from './graph_layout';
import { MarkIcon, useBranchMarks } from '../../shell/branch_marks';

const LANE_HEIGHT = 40;
const INDENT_LEVELS_MAX = 6;
const COLORS = ['blue', 'violet', 'teal', 'good', 'warn'];

interface Props {
  lanes: Lane[];
  primaries: Map<string, Endpoint>;
  range: TimeRange;
  selected: Branch;
  moment?: number;
  onSelect(branch: Branch, moment?: number): void;
}

export const percent = (time: number, range: TimeRange) => `${positionOf(time, range) * 100}%`;

const colorOf = ({ id }: Branch) => COLORS[[...id].reduce((sum, each) => sum + each.charCodeAt(0), 0) % COLORS.length];

function tickLabel(time: number, step: number) {
  const text = formatTime(time);
  if (step >= DAY || text.endsWith('00:00:00'))
    return new Date(time).toLocaleDateString('en', { month: 'short', day: 'numeric' });
  return text.slice(11, step < MINUTE ? 19 : 16);
}

export function Graph({ lanes, primaries, range, selected, moment, onSelect }: Props) {
  const markOf = useBranchMarks();
  const scroller = useRef<HTMLDivElement>(null);
  const { ref: axis, width } = useElementSize();
  const list = useVirtualizer({
    count: lanes.length,
    getScrollElement: () => scroller.current,
    estimateSize: () => LANE_HEIGHT,
    overscan: 6,
  });
  const visible = list.getVirtualItems().map(({ index }) => index);
  const selectedIndex = lanes.findIndex((lane) => lane.branch.id === selected.id);
  const { step, times } = ticks(range, Math.max(3, Math.floor(width / 80)));
  const x = (time: number) => positionOf(time, range) * width;
  const y = (index: number) => (index + 0.5) * LANE_HEIGHT;

  useEffect(() => {
    if (selectedIndex >= 0) list.scrollToIndex(selectedIndex);
  }, [selected.id]);

  function moveWithKeys(event: KeyboardEvent) {
    const index = { ArrowDown: selectedIndex + 1, ArrowUp: selectedIndex - 1, Home: 0, End: lanes.length - 1 }[
      event.key
    ];
    if (index === undefined || !lanes[index]) return;
    event.preventDefault();
    onSelect(lanes[index].branch);
  }

  function click(event: MouseEvent, { branch, start }: Lane) {
    const position =
      (event.clientX - event.currentTarget.querySelector('.track')!.getBoundingClientRect().left) / width;
    const time = Math.round(range.from + position * (range.to - range.from));
    onSelect(branch, position >= 0 && position <= 1 && time >= start ? time : undefined);
  }

  function drawLane(index: number) {
    const { branch, parent, start, depth } = lanes[index]!;
    if (start > range.to) return null;
    const isSelected = index === selectedIndex;
    const color = `var(--${isSelected ? 'glow' : depth === 0 ? 'text-2' : colorOf(branch)})`;
    const forks = parent !== undefined && start >= range.from;
    const radius = Math.min(12, width - x(start) + 2);
    const path = forks
      ? `M${x(start)} ${y(parent)}V${y(index) - radius}q0 ${radius} ${radius} ${radius}H${width + 2}`
      : `M${x(start)} ${y(index)}H${width + 2}`;
    const isAwake = primaries.get(branch.id)?.current_state === 'active';
    return (
      <g
        key={branch.id}
        color={color}
        stroke="currentColor"
        strokeWidth={isSelected ? 2.5 : 1.75}
        fill="var(--surface)"
      >
        <path d={path} fill="none" strokeLinecap="round" />
        {start >= range.from && <circle cx={x(start)} cy={y(parent ?? index)} r={3.5} />}
        <circle cx={width + 6} cy={y(index)} r={4} fill={isAwake ? 'currentColor' : undefined} />
        {isSelected && moment !== undefined && <circle cx={x(moment)} cy={y(index)} r={6} strokeWidth={3} />}
      </g>
    );
  }

  return (
    <div className="fill graph">
      <div className="lane axis" aria-hidden="true">
        <span className="lane-name">Branch</span>
        <div className="track" ref={axis}>
          {times.map((time) => (
            <span key={time} style={{ left: percent(time, range) }}>
              {tickLabel(time, step)}
            </span>
          ))}
        </div>
        <span className="lane-state">Endpoint</span>
      </div>
      <div
        className="scroll lanes"
        ref={scroller}
        role="listbox"
        aria-label="Branches"
        tabIndex={0}
        aria-activedescendant={visible.includes(selectedIndex) ? selected.id : undefined}
        onKeyDown={moveWithKeys}
      >
        <div style={{ position: 'relative', height: list.getTotalSize(), minHeight: '100%' }}>
          {visible.map((index) => {
            const lane = lanes[index]!;
            const { branch } = lane;
            const { tone, text } = endpointState(primaries.get(branch.id));
            return (
              <div
                key={branch.id}
                id={branch.id}
                role="option"
                className="lane"
                aria-selected={index === selectedIndex}
                aria-posinset={index + 1}
                aria-setsize={lanes.length}
                style={{ top: index * LANE_HEIGHT }}
                onClick={(event) => click(event, lane)}
              >
                <span
                  className="lane-name row"
                  style={{ paddingLeft: 16 + Math.min(lane.depth, INDENT_LEVELS_MAX) * 12 }}
                >
                  <span className="truncate" title={branch.name}>
                    {branch.name}
                  </span>
                  {branch.default && <Tag tone="info">Default</Tag>}
                  {branch.protected && (
                    <Shield role="img" aria-label="Protected" aria-hidden={false} color="var(--warn)" />
                  )}
                  <MarkIcon mark={markOf(branch)} />
                  {branch.expires_at && <Tag tone="warn">Expires {formatRelative(branch.expires_at)}</Tag>}
                </span>
                <span className="track" />
                <span className="lane-state" data-tone={tone}>
                  {text}
                </span>
              </div>
            );
          })}
          <svg className="lines" aria-hidden="true" width={width} height="100%">
            {times.map((time) => (
              <line key={time} x1={x(time)} x2={x(time)} y2="100%" stroke="var(--line)" strokeDasharray="2 4" />
            ))}
            {moment !== undefined && <line x1={x(moment)} x2={x(moment)} y2="100%" stroke="var(--glow)" />}
            {visible.map(drawLane)}
          </svg>
        </div>
      </div>
    </div>
  );
}
