// Formats numbers and times for display. Times are in the browser's time zone.

export const MINUTE = 60_000;
export const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;
export const TIME_ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;

const threeDigits = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });
const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });

export const formatCount = (count: number) => count.toLocaleString('en');
export const formatCompact = (count: number) => compact.format(count);
export const plural = (count: number, one: string, many = `${one}s`) =>
  `${formatCount(count)} ${count === 1 ? one : many}`;
export const formatCores = (cores: number) => cores.toLocaleString('en', { maximumSignificantDigits: 2 });
export const formatPercent = (ratio: number) => `${threeDigits.format(ratio * 100)}%`;

/** Uses multiples of 1,024, as pg_size_pretty does. */
export function formatBytes(bytes: number | null | undefined) {
  if (bytes === null || bytes === undefined) return '–';
  let unit = 0;
  for (; bytes >= 1000 && unit < 5; unit++) bytes /= 1024;
  return `${threeDigits.format(bytes)} ${['B', 'kB', 'MB', 'GB', 'TB', 'PB'][unit]}`;
}

export function formatDuration(ms: number) {
  if (ms < 1000) return `${threeDigits.format(ms)} ms`;
  if (ms < MINUTE) return `${threeDigits.format(ms / 1000)} s`;
  if (ms < HOUR) return `${Math.round(ms / MINUTE)} min`;
  return ms < 2 * DAY ? `${Math.round(ms / HOUR)} h` : `${Math.round(ms / DAY)} days`;
}

export function formatRelative(time: string | number, now = Date.now()) {
  const ms = new Date(time).getTime() - now;
  if (Math.abs(ms) < MINUTE) return ms > 2000 ? 'in under a minute' : 'just now';
  return ms > 0 ? `in ${formatDuration(ms)}` : `${formatDuration(-ms)} ago`;
}

/** Returns "2026-11-22 06:00:00", with milliseconds if `precise`. Returns other text, such as an LSN, unchanged. */
export function formatTime(time: string | number, precise = false) {
  const date = new Date(time);
  if (Number.isNaN(date.getTime()) || String(time).includes('/')) return String(time);
  const local = new Date(date.getTime() - date.getTimezoneOffset() * MINUTE);
  return local
    .toISOString()
    .slice(0, precise ? 23 : 19)
    .replace('T', ' ');
}

/** Reads a time as formatTime(), PostgreSQL or RFC 3339 writes it. Returns milliseconds since 1970. */
export function parseTime(text: string) {
  const found = /^(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d(?::\d\d(?:\.\d+)?)?) ?(?:(Z)|([+-]\d\d)(?::?(\d\d))?)?$/.exec(
    text.trim(),
  );
  if (!found) return undefined;
  const [, day, clock, utc, hours, minutes] = found;
  const time = Date.parse(`${day}T${clock}${utc ?? (hours ? `${hours}:${minutes ?? '00'}` : '')}`);
  return Number.isNaN(time) ? undefined : time;
}

export const isoTime = (time: number) => new Date(time).toISOString();
export const capitalize = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);

/** Escapes the characters that are invisible or that reorder text, and breaks the line where PostgreSQL ends a comment. */
export const revealControls = (text: string) =>
  text
    .replace(/\r\n?/g, '\n')
    .replace(/(?![\n\t])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, (each) => `\\u{${each.codePointAt(0)!.toString(16)}}`);
