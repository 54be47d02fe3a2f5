// A chart over time, drawn by uPlot. Its legend shows the latest values, or those under the pointer.

import { useComputedColorScheme } from '@mantine/core';
import { useElementSize } from '@mantine/hooks';
import { useEffect, useRef, useState } from 'react';
import uPlot from 'uplot';
import { formatTime } from '../../ui/format';

export interface Metrics {
  time: number[];
  series: Record<string, (number | null)[] | undefined>;
}

export interface ChartDefinition {
  title: string;
  /** Maps the name of a series in the API to its label. */
  series: Record<string, string>;
  format(value: number): string;
  max?: number;
  /** The distances that the lines of the y axis may have. The default is multiples of powers of 10. */
  steps?: number[];
}

const HEIGHT = 150;
const COLORS = ['--blue', '--glow'];
const DAY_SECONDS = 24 * 3600;

const formatMinute = (time: number) => formatTime(time * 1000).slice(11, 16);
const formatDay = (time: number) => new Date(time * 1000).toLocaleDateString('en', { month: 'short', day: 'numeric' });

/** Returns the indexes of the values between two gaps, which no line shows. */
function isolatedPoints(plot: uPlot, series: number) {
  const isKnown = Array.from(plot.data[series]!, (value) => value !== null);
  return isKnown.flatMap((known, index) => (known && !isKnown[index - 1] && !isKnown[index + 1] ? [index] : []));
}

function optionsFor(
  { series, format, max, steps }: ChartDefinition,
  seconds: number,
  width: number,
  onHover: (index?: number) => void,
): uPlot.Options {
  const color = (name: string) => getComputedStyle(document.documentElement).getPropertyValue(name);
  const axis = {
    stroke: color('--text-3'),
    font: '11px Inter',
    ticks: { show: false },
    grid: { stroke: color('--line'), width: 1 },
  };
  const now = Date.now() / 1000;
  return {
    width,
    height: HEIGHT,
    padding: [10, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, sync: { key: 'monitoring' } },
    scales: { x: { range: [now - seconds, now] }, y: { range: (_plot, _low, high) => [0, max ?? (high * 1.1 || 1)] } },
    axes: [
      {
        ...axis,
        size: 28,
        space: 70,
        incrs: [
          60,
          120,
          300,
          600,
          1800,
          3600,
          7200,
          21600,
          DAY_SECONDS,
          2 * DAY_SECONDS,
          4 * DAY_SECONDS,
          7 * DAY_SECONDS,
        ],
        grid: { show: false },
        values: (_plot, times) => times.map(seconds > DAY_SECONDS ? formatDay : formatMinute),
      },
      {
        ...axis,
        size: 64,
        space: 28,
        ...(steps && { incrs: steps }),
        values: (_plot, values) => values.map((value) => format(value)),
      },
    ],
    series: [
      {},
      ...Object.keys(series).map((_, index) => ({
        stroke: color(COLORS[index]!),
        fill: `${color(COLORS[index]!)}1c`,
        width: 1.5,
        points: { show: false, size: 4, fill: color(COLORS[index]!), filter: isolatedPoints },
      })),
    ],
    hooks: { setCursor: [(plot) => onHover(plot.cursor.idx ?? undefined)] },
  };
}

export function Chart({
  definition,
  metrics,
  seconds,
}: {
  definition: ChartDefinition;
  metrics: Metrics;
  seconds: number;
}) {
  const { ref, width } = useElementSize<HTMLDivElement>();
  const parent = useRef<HTMLDivElement>(null);
  const scheme = useComputedColorScheme();
  const [hovered, setHovered] = useState<number>();
  const values = Object.keys(definition.series).map((name) => metrics.series[name] ?? []);
  const latest = Math.max(...values.map((each) => each.findLastIndex((value) => value !== null)));

  useEffect(() => {
    if (width === 0) return;
    const plot = new uPlot(
      optionsFor(definition, seconds, width, setHovered),
      [metrics.time, ...values],
      parent.current!,
    );
    return () => plot.destroy();
  }, [metrics, seconds, width, scheme]);

  return (
    <section className="card chart" ref={ref}>
      <div className="row wrap">
        <h2 className="grow">
          {definition.title}{' '}
          {hovered !== undefined && (
            <span className="dim small">
              {formatTime((metrics.time[hovered] ?? 0) * 1000).slice(seconds > DAY_SECONDS ? 0 : 11)}
            </span>
          )}
        </h2>
        {Object.values(definition.series).map((label, index) => {
          const value = values[index]![hovered ?? latest];
          return (
            <span key={label} className="legend">
              <i style={{ background: `var(${COLORS[index]})` }} />
              <span className="dim">{label}</span>
              {typeof value === 'number' ? definition.format(value) : '–'}
            </span>
          );
        })}
      </div>
      <div
        ref={parent}
        style={{ height: HEIGHT }}
        role="img"
        aria-label={`Chart of ${definition.title.toLowerCase()}`}
      />
      {latest < 0 && <div className="no-samples dim">No samples in this period</div>}
    </section>
  );
}
