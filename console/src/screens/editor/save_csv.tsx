import { Radio } from '@mantine/core';
import type { CsvFile } from '../../postgres/csv';
import { FormDialog, openDialog } from '../../ui/dialogs';
import { download } from '../../ui/download';
import { plural } from '../../ui/format';

/** Downloads the file. If a spreadsheet would run some of its values, the user first chooses how to write them. */
export function saveCsv(file: CsvFile) {
  const save = (kind: string) => download('result.csv', file.parts(kind === 'exact' ? kind : 'escaped'), 'text/csv');
  if (file.rowsWithFormulas === 0) return save('exact');
  void openDialog(
    <FormDialog title="Some values look like formulas" submit="Export" onSubmit={(fields) => save(fields('kind'))}>
      <p>
        In {plural(file.rowsWithFormulas, 'row')}, text starts with =, +, - or @. A spreadsheet would run it as a
        formula.
      </p>
      <Radio.Group name="kind" aria-label="Kind of file" defaultValue="escaped">
        <div className="stack" style={{ gap: 10 }}>
          <Radio value="escaped" label="For a spreadsheet" description="An apostrophe is put before such text." />
          <Radio value="exact" label="Exact values" description="Use this for COPY and other programs." />
        </div>
      </Radio.Group>
    </FormDialog>,
  );
}
