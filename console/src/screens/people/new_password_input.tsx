import { TextInput } from '@mantine/core';

const PASSWORD_LENGTH_MIN = 10;

/** The form field `password`, in which a user chooses a password. */
export function NewPasswordInput({ label }: { label: string }) {
  return (
    <TextInput
      name="password"
      type="password"
      label={label}
      required
      minLength={PASSWORD_LENGTH_MIN}
      description={`At least ${PASSWORD_LENGTH_MIN} characters.`}
      autoComplete="new-password"
    />
  );
}
