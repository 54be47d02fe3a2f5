import { Combobox, useCombobox } from '@mantine/core';
import { Check, ChevronsUpDown, type LucideIcon } from 'lucide-react';
import { useState } from 'react';

const OPTIONS_MAX = 50;

interface Props {
  label: string;
  icon?: LucideIcon;
  value: string | undefined;
  options: { value: string; label: string }[];
  onChange(value: string): void;
}

/** A compact button that opens a searchable list. It renders few options, however many there are. */
export function Picker({ label, icon: Icon, value, options, onChange }: Props) {
  const [search, setSearch] = useState('');
  const combobox = useCombobox({
    onDropdownOpen: () => combobox.focusSearchInput(),
    onDropdownClose: () => {
      setSearch('');
      combobox.resetSelectedOption();
    },
  });
  const current = options.find((option) => option.value === value)?.label ?? value ?? '';
  const matches = options.filter((option) => option.label.toLowerCase().includes(search.toLowerCase()));
  function choose(chosen: string) {
    combobox.closeDropdown();
    combobox.focusTarget();
    onChange(chosen);
  }
  return (
    <Combobox
      store={combobox}
      width={280}
      position="bottom-start"
      shadow="md"
      keepMounted={false}
      onOptionSubmit={choose}
    >
      <Combobox.Target targetType="button" withAriaAttributes={false}>
        <button
          type="button"
          className="plain picker"
          aria-label={`${label}: ${current}`}
          aria-haspopup="listbox"
          title={label}
          onClick={() => combobox.toggleDropdown()}
        >
          {Icon && <Icon />}
          <span className="truncate">{current}</span>
          <ChevronsUpDown />
        </button>
      </Combobox.Target>
      <Combobox.Dropdown>
        <Combobox.Search
          aria-label={`Find a ${label.toLowerCase()}`}
          placeholder="Find…"
          value={search}
          onChange={(event) => {
            setSearch(event.target.value);
            setTimeout(combobox.selectFirstOption);
          }}
        />
        <Combobox.Options aria-label={label} mah={320} style={{ overflowY: 'auto' }}>
          {matches.slice(0, OPTIONS_MAX).map((option) => (
            <Combobox.Option key={option.value} value={option.value} className="row">
              <span className="grow truncate">{option.label}</span>
              {option.value === value && <Check />}
            </Combobox.Option>
          ))}
        </Combobox.Options>
        {matches.length === 0 && <Combobox.Empty>Nothing matches.</Combobox.Empty>}
        {matches.length > OPTIONS_MAX && (
          <Combobox.Empty>Type to search {matches.length - OPTIONS_MAX} more.</Combobox.Empty>
        )}
      </Combobox.Dropdown>
    </Combobox>
  );
}
