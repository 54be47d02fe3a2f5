// Holds the edits that are not committed yet. They stay while the user looks at other tables or screens.

import { Store, useStore } from '../../ui/store';
import type { Edit } from './table_sql';

const editsByTable = new Map<string, Store<ReadonlyMap<string, Edit>>>();

addEventListener('beforeunload', (event) => {
  if ([...editsByTable.values()].some((edits) => edits.get().size > 0)) event.preventDefault();
});

/** `edits` maps the id of a row to its edit. */
export function usePendingEdits(tableKey: string) {
  const store = editsByTable.get(tableKey) ?? new Store<ReadonlyMap<string, Edit>>(new Map());
  editsByTable.set(tableKey, store);
  function setEdit(id: string, edit: Edit | undefined) {
    const edits = new Map(store.get());
    const isUnchanged =
      edit?.original !== undefined && edit.values?.every((value, index) => value === edit.original![index]);
    if (edit && !isUnchanged) edits.set(id, edit);
    else edits.delete(id);
    store.set(edits);
  }
  return { edits: useStore(store), setEdit, clearEdits: () => store.set(new Map()) };
}
