import { PasswordInput, Textarea } from '@mantine/core';
import type { Fields } from '../../ui/dialogs';

/** Returns the API's fields for a form that has <ConnectionFields>. Empty fields are left out. */
export const connectionOf = (fields: Fields) => ({
  url: fields('url').trim() || undefined,
  ca_certificate: fields('certificate') || undefined,
});

export function ConnectionFields() {
  return (
    <>
      <PasswordInput
        name="url"
        label="Connection URL"
        description="Helium stores it encrypted, and never shows it again."
        placeholder="postgresql://USER:PASSWORD@HOST/DATABASE"
        required
        withAsterisk={false}
        autoComplete="off"
        data-autofocus
      />
      <Textarea
        name="certificate"
        label="Certificate authority"
        description="Only for a server whose certificate was not signed by a public authority."
        placeholder="-----BEGIN CERTIFICATE-----"
        rows={2}
        spellCheck={false}
      />
    </>
  );
}
