import { Button, NativeSelect, TextInput } from '@mantine/core';
import { ListFilter, X } from 'lucide-react';
import { useState } from 'react';
import type { Table } from '../../postgres/catalog';
import { FormDialog, openDialog } from '../../ui/dialogs';
import { IconButton } from '../../ui/layout';
import { setParameters } from '../../ui/url';
import { type Filter, OPERATORS, needsValue } from './table_sql';

const setFilters = (filters: Filter[]) =>
  setParameters({ filters: filters.length > 0 ? JSON.stringify(filters) : '', page: '' });

export function Filters({ table, filters }: { table: Table; filters: Filter[] }) {
  return (
    <>
      <Button leftSection={<ListFilter />} onClick={() => openDialog(<FilterDialog table={table} filters={filters} />)}>
        Filter
      </Button>
      {filters.map((filter, index) => (
        <span key={index} className="filter">
          <code className="truncate">
            {filter.column} {filter.operator} {filter.value}
          </code>
          <IconButton
            icon={X}
            label={`Remove the filter on ${filter.column}`}
            onClick={() => setFilters(filters.toSpliced(index, 1))}
          />
        </span>
      ))}
    </>
  );
}

function FilterDialog({ table, filters }: { table: Table; filters: Filter[] }) {
  const [operator, setOperator] = useState<Filter['operator']>('=');
  return (
    <FormDialog
      title="Add a filter"
      submit="Apply"
      onSubmit={(fields) => setFilters([...filters, { column: fields('column'), operator, value: fields('value') }])}
    >
      <div className="row">
        <NativeSelect
          className="grow"
          name="column"
          label="Column"
          data-autofocus
          data={table.columns.map(({ name }) => name)}
        />
        <NativeSelect
          label="Operator"
          data={[...OPERATORS]}
          value={operator}
          onChange={(event) => setOperator(event.target.value as Filter['operator'])}
        />
      </div>
      {needsValue(operator) && <TextInput name="value" label="Value" autoComplete="off" />}
    </FormDialog>
  );
}
