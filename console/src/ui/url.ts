// Keeps the view of a screen in the URL's query, so that a link or a reload shows the same thing.

import { useMemo } from 'react';
import { navigate, useSearch } from 'wouter/use-browser-location';

export { navigate };

/** Returns the query's parameters. */
export function useParameters(): Partial<Record<string, string>> {
  const search = useSearch();
  return useMemo(() => Object.fromEntries(new URLSearchParams(search)), [search]);
}

/** Changes some parameters. An empty value removes its parameter. */
export function setParameters(changes: Record<string, string | undefined>, options?: { replace: boolean }) {
  const url = new URL(location.href);
  for (const [name, value] of Object.entries(changes)) {
    if (value) url.searchParams.set(name, value);
    else url.searchParams.delete(name);
  }
  if (url.href !== location.href) navigate(url, options);
}

/** Returns a parameter that has one of the values `choices`. The first one is the default. */
export function useChoice<T extends string>(name: string, choices: readonly T[]) {
  const value = useParameters()[name];
  const choice = choices.find((each) => each === value) ?? choices[0]!;
  return [choice, (next: string) => setParameters({ [name]: next === choices[0] ? '' : next })] as const;
}
