import { TextInput, type TextInputProps } from '@mantine/core';
import { useState } from 'react';
import { formatTime, parseTime } from './format';

type Props = Omit<TextInputProps, 'value' | 'onChange'> & {
  value: number | undefined;
  onChange(time: number | undefined): void;
};

/** A field for a time with milliseconds. It also accepts a pasted timestamptz. Other text counts as undefined. */
export function TimeInput({ value, onChange, ...input }: Props) {
  const [draft, setDraft] = useState<string>();
  return (
    <TextInput
      placeholder="YYYY-MM-DD HH:MM:SS"
      autoComplete="off"
      {...input}
      value={draft ?? (value === undefined ? '' : formatTime(value, true))}
      error={Boolean(draft) && parseTime(draft!) === undefined}
      onChange={(event) => {
        setDraft(event.target.value);
        onChange(parseTime(event.target.value));
      }}
      onBlur={() => setDraft(undefined)}
    />
  );
}
