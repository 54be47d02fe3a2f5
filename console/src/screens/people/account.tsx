import { TextInput } from '@mantine/core';
import { useState } from 'react';
import { change } from '../../api/client';
import { useScope } from '../../shell/scope';
import { type Fields, Form, notify } from '../../ui/dialogs';
import { Card, Note, Page } from '../../ui/layout';
import { NewPasswordInput } from './new_password_input';

export default function AccountScreen() {
  const { user } = useScope();
  const [passwordChanges, setPasswordChanges] = useState(0);

  async function changePassword(fields: Fields) {
    await change('PATCH', 'users/me', {
      password: fields('password'),
      current_password: fields('current') || undefined,
    });
    setPasswordChanges(passwordChanges + 1);
    notify('Changed your password.');
  }

  if (user.is_sso)
    return (
      <Page narrow title="Account" description={user.email}>
        <Note>Your identity provider manages your name and your password.</Note>
      </Page>
    );
  return (
    <Page narrow title="Account" description={user.email}>
      <Card title="Profile">
        <div className="padded">
          <Form
            submit="Save"
            onSubmit={(fields) =>
              change('PATCH', 'users/me', { name: fields('name') }).then(() => notify('Saved your name.'))
            }
          >
            <TextInput name="name" label="Name" required defaultValue={user.name} autoComplete="name" />
          </Form>
        </div>
      </Card>
      {user.email === '' ? (
        <Note>
          This is the built-in operator, which has no password. Run <code>helium console</code> on the server to sign in
          again.
        </Note>
      ) : (
        <Card title="Password" description="A new password ends your other sessions.">
          <div className="padded">
            <Form key={passwordChanges} submit="Change the password" onSubmit={changePassword}>
              {user.needs_current_password && (
                <TextInput
                  name="current"
                  type="password"
                  label="Current password"
                  required
                  autoComplete="current-password"
                />
              )}
              <NewPasswordInput label="New password" />
            </Form>
          </div>
        </Card>
      )}
    </Page>
  );
}
