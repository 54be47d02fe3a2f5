// The tabs, saved queries and history of one user in one project. They are stored in the browser.

import { type Target, targetKey } from '../../postgres/sessions';
import { Store } from '../../ui/store';
import { TabSession } from './tab_session';

export interface Tab {
  id: string;
  name: string;
  sql: string;
  target: Target;
}
export interface SavedQuery {
  name: string;
  sql: string;
}
export interface HistoryEntry {
  sql: string;
  time: number;
  branch: string;
  succeeded: boolean;
}
interface Contents {
  tabs: Tab[];
  lastTabId?: string;
  saved: SavedQuery[];
  history: HistoryEntry[];
}

const HISTORY_ENTRIES_MAX = 100;
const HISTORY_CHARACTERS_MAX = 20_000;

const workspaces = new Map<string, Workspace>();
const sessions = new Map<string, TabSession>();

addEventListener('beforeunload', (event) => {
  if ([...sessions.values()].some((session) => session.hasWork)) event.preventDefault();
});

export function workspaceOf(userId: string, projectId: string) {
  const key = `helium.editor.${userId}.${projectId}`;
  if (!workspaces.has(key)) workspaces.set(key, new Workspace(key));
  return workspaces.get(key)!;
}

/** Returns the tab's session, which continues while the user looks at other screens. */
export function sessionOf(tab: Tab) {
  const session = sessions.get(tab.id);
  if (session && targetKey(session.target) === targetKey(tab.target)) return session;
  session?.close();
  sessions.set(tab.id, new TabSession(tab.target));
  return sessions.get(tab.id)!;
}

export class Workspace extends Store<Contents> {
  constructor(private readonly key: string) {
    super({ tabs: [], saved: [], history: [], ...JSON.parse(localStorage.getItem(key) ?? '{}') });
    // Without this, two windows would overwrite each other's saved queries.
    addEventListener('storage', (event) => {
      if (event.key !== key || !event.newValue) return;
      const { saved, history } = JSON.parse(event.newValue) as Contents;
      this.update({ saved, history });
    });
  }

  addTab(target: Target, sql = '', name?: string) {
    const { tabs } = this.get();
    let number = 1;
    while (tabs.some((tab) => tab.name === `Query ${number}`)) number++;
    const tab = { id: Math.random().toString(36).slice(2, 8), name: name ?? `Query ${number}`, sql, target };
    this.change({ tabs: [...tabs, tab] });
    return tab;
  }

  changeTab(id: string, changes: Partial<Tab>) {
    this.change({ tabs: this.get().tabs.map((tab) => (tab.id === id ? { ...tab, ...changes } : tab)), lastTabId: id });
  }

  closeTab(id: string) {
    sessions.get(id)?.close();
    sessions.delete(id);
    this.change({ tabs: this.get().tabs.filter((tab) => tab.id !== id) });
  }

  /** Replaces a saved query that has the same name. */
  save(query: SavedQuery) {
    const others = this.get().saved.filter(({ name }) => name !== query.name);
    if (!this.change({ saved: [...others, query].sort((a, b) => a.name.localeCompare(b.name)) }))
      throw new Error("The browser's storage is full.");
  }

  deleteSaved(name: string) {
    this.change({ saved: this.get().saved.filter((query) => query.name !== name) });
  }

  addToHistory(entry: HistoryEntry) {
    if (entry.sql.length > HISTORY_CHARACTERS_MAX || /\bpassword\s+E?'/i.test(entry.sql)) return;
    this.change({
      history: [entry, ...this.get().history.filter(({ sql }) => sql !== entry.sql)].slice(0, HISTORY_ENTRIES_MAX),
    });
  }

  /** Returns false if the browser could not store the change. It then lasts until the page is closed. */
  change(changes: Partial<Contents>) {
    this.update(changes);
    try {
      localStorage.setItem(this.key, JSON.stringify(this.get()));
      return true;
    } catch {
      return false;
    }
  }
}
