// The elements that screens are built from. Their styles are in styles/base.css.

import { ActionIcon, CopyButton, Menu, Tooltip } from '@mantine/core';
import { Check, Copy, Ellipsis, Info, type LucideIcon, TriangleAlert } from 'lucide-react';
import type { KeyboardEvent, ReactNode } from 'react';
import { formatRelative, formatTime, revealControls } from './format';

export type Tone = 'neutral' | 'good' | 'warn' | 'bad' | 'info' | 'accent';

interface SectionProps {
  title: ReactNode;
  description?: ReactNode;
  actions?: ReactNode;
  children: ReactNode;
}

export function Page({ title, description, actions, children, narrow }: SectionProps & { narrow?: boolean }) {
  return (
    <div className="scroll" tabIndex={0}>
      <div className={narrow ? 'page narrow' : 'page'}>
        <div className="page-header">
          <div className="grow">
            <h1>{title}</h1>
            {description && <p className="dim">{description}</p>}
          </div>
          {actions}
        </div>
        {children}
      </div>
    </div>
  );
}

export function Card({ title, description, actions, children }: Partial<SectionProps>) {
  return (
    <section className="card">
      {title && (
        <div className="card-header">
          <div className="grow">
            <h2>{title}</h2>
            {description && <p className="dim small">{description}</p>}
          </div>
          {actions}
        </div>
      )}
      {children}
    </section>
  );
}

export function Stats({ items }: { items: { label: string; value: ReactNode; note?: ReactNode }[] }) {
  return (
    <dl className="card stats">
      {items.map(({ label, value, note }) => (
        <div className="stat" key={label}>
          <dt>{label}</dt>
          <dd className="stat-value">{value}</dd>
          {note && <dd className="dim small">{note}</dd>}
        </div>
      ))}
    </dl>
  );
}

interface ListColumn<T> {
  title: string;
  cell(item: T): ReactNode;
  right?: boolean;
  hideTitle?: boolean;
}

interface ListProps<T> {
  items: T[];
  columns: ListColumn<T>[];
  itemKey?(item: T): string | number;
  /** Returns the buttons at the end of a row. */
  actions?(item: T): ReactNode;
}

export function List<T>({ items, columns, itemKey, actions }: ListProps<T>) {
  if (actions)
    columns = [
      ...columns,
      { title: 'Actions', hideTitle: true, right: true, cell: (item) => <div className="row">{actions(item)}</div> },
    ];
  return (
    <div className="scroll" tabIndex={0}>
      <table className="list">
        <thead>
          <tr>
            {columns.map(({ title, right, hideTitle }) => (
              <th key={title} className={right ? 'right' : undefined}>
                <span className={hideTitle ? 'hidden' : undefined}>{title}</span>
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {items.map((item, index) => (
            <tr key={itemKey?.(item) ?? index}>
              {columns.map(({ title, cell, right }) => (
                <td key={title} className={right ? 'right' : undefined}>
                  {cell(item)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

export function Tabs<T extends string>(props: {
  label: string;
  tabs: [NoInfer<T>, ReactNode][];
  value: T;
  onChange(value: NoInfer<T>): void;
  inset?: boolean;
}) {
  function moveWithArrows(event: KeyboardEvent) {
    const button = event.target as Element;
    const next =
      event.key === 'ArrowRight'
        ? button.nextElementSibling
        : event.key === 'ArrowLeft'
          ? button.previousElementSibling
          : null;
    if (!(next instanceof HTMLElement)) return;
    next.focus();
    next.click();
  }
  return (
    <div
      role="tablist"
      aria-label={props.label}
      className={props.inset ? 'tabs inset' : 'tabs'}
      onKeyDown={moveWithArrows}
    >
      {props.tabs.map(([value, title]) => (
        <button
          key={value}
          type="button"
          role="tab"
          className="plain"
          aria-selected={value === props.value}
          tabIndex={value === props.value ? 0 : -1}
          onClick={() => props.onChange(value)}
        >
          {title}
        </button>
      ))}
    </div>
  );
}

export function Tag({ tone = 'neutral', children }: { tone?: Tone; children: ReactNode }) {
  return (
    <span className="tag" data-tone={tone}>
      {children}
    </span>
  );
}

export function Status({ tone, children }: { tone: Tone; children: ReactNode }) {
  return (
    <span className="status">
      <span className="dot" data-tone={tone} />
      {children}
    </span>
  );
}

export function Note({ tone = 'neutral', children }: { tone?: Tone; children: ReactNode }) {
  return (
    <div className="note" data-tone={tone} role={tone === 'bad' ? 'alert' : undefined}>
      {tone === 'bad' || tone === 'warn' ? <TriangleAlert /> : <Info />}
      <div className="grow">{children}</div>
    </div>
  );
}

/** A bar that illustrates the number next to it. */
export function Meter({ ratio, tone = 'info' }: { ratio: number; tone?: Tone }) {
  return (
    <div className="meter grow" data-tone={tone}>
      <div style={{ width: `${Math.min(ratio || 0, 1) * 100}%` }} />
    </div>
  );
}

export function Ago({ time }: { time: string | undefined }) {
  return time ? (
    <time className="nowrap" dateTime={time} title={formatTime(time)}>
      {formatRelative(time)}
    </time>
  ) : (
    <span className="dim">Never</span>
  );
}

export function IconButton(props: { icon: LucideIcon; label: string; onClick(): void; disabled?: boolean }) {
  return (
    <Tooltip label={props.label}>
      <ActionIcon aria-label={props.label} onClick={props.onClick} disabled={props.disabled}>
        <props.icon />
      </ActionIcon>
    </Tooltip>
  );
}

export function MoreMenu({ label, children }: { label: string; children: ReactNode }) {
  return (
    <Menu>
      <Menu.Target>
        <ActionIcon aria-label={label}>
          <Ellipsis />
        </ActionIcon>
      </Menu.Target>
      <Menu.Dropdown>{children}</Menu.Dropdown>
    </Menu>
  );
}

/** With `whole`, it has no scrollbar of its own, so that a reviewer cannot overlook the end. */
export function CodeBlock({ text, whole }: { text: string; whole?: boolean }) {
  return (
    <div className="code">
      <pre tabIndex={0} style={whole ? { maxHeight: 'none' } : undefined}>
        {revealControls(text)}
      </pre>
      <CopyButton value={text}>
        {({ copied, copy }) => (
          <IconButton icon={copied ? Check : Copy} label={copied ? 'Copied' : 'Copy'} onClick={copy} />
        )}
      </CopyButton>
    </div>
  );
}

export function Logo() {
  return (
    <svg width="26" height="26" viewBox="0 0 32 32" aria-hidden="true" style={{ flex: 'none' }}>
      <circle cx="16" cy="16" r="12" fill="none" stroke="var(--text-3)" strokeWidth="1.5" />
      <circle cx="16" cy="16" r="5.5" fill="var(--glow)" />
      <circle cx="24.5" cy="7.5" r="3" fill="var(--text)" />
      <circle cx="7.5" cy="24.5" r="3" fill="var(--text)" />
    </svg>
  );
}
