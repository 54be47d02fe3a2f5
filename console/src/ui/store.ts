import { useSyncExternalStore } from 'react';

/** A value that lives outside React. Components that call useStore() render again when it is replaced. */
export class Store<T> {
  private readonly listeners = new Set<() => void>();

  constructor(private value: T) {}

  readonly get = () => this.value;

  readonly subscribe = (listener: () => void) => {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  };

  set(value: T) {
    this.value = value;
    this.listeners.forEach((listener) => listener());
  }

  update(changes: Partial<T>) {
    this.set({ ...this.value, ...changes });
  }
}

export const useStore = <T>(store: Store<T>) => useSyncExternalStore(store.subscribe, store.get);
