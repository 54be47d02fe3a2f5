import { TextInput } from '@mantine/core';
import { FormDialog, openDialog } from './dialogs';

/** Returns the password that the user typed, or undefined if the user closed the dialog. */
export async function promptForPassword(role: string, wasWrong: boolean) {
  let password: string | undefined;
  await openDialog(
    <FormDialog title={`Password of ${role}`} submit="Connect" onSubmit={(fields) => (password = fields('password'))}>
      <p>
        Helium does not store the current password of this role. This page remembers it until you close or reload it.
      </p>
      <TextInput
        type="password"
        name="password"
        label="Password"
        required
        autoComplete="off"
        data-autofocus
        error={wasWrong && 'That password was wrong.'}
      />
    </FormDialog>,
  );
  return password;
}
