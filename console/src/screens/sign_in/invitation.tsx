import { TextInput } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { Link } from 'wouter';
import { request, token } from '../../api/client';
import { useApi } from '../../api/queries';
import type { MemberRole, User } from '../../api/types';
import { type Fields, Form } from '../../ui/dialogs';
import { capitalize } from '../../ui/format';
import { Note } from '../../ui/layout';
import { ActionButton, Loading } from '../../ui/states';
import { NewPasswordInput } from '../people/new_password_input';
import { MEMBER_ROLES } from '../people/roles';
import { SignInFrame } from './frame';
import { signIn, startSingleSignOn, useSingleSignOn } from './session';

interface Invitation {
  email: string;
  role: MemberRole;
  organization: { id: string; name: string };
  has_account: boolean;
}

export function InvitationScreen() {
  // The secret stays in the fragment, so that a reload works. Accepting the invitation makes it invalid.
  const [secret] = useState(() => new URLSearchParams(location.hash.slice(1)).get('token') ?? '');
  const { data: invitation, error } = useQuery({
    queryKey: ['invitation'],
    queryFn: () => request<Invitation>('POST', 'console/invitation', { token: secret }),
    staleTime: Infinity,
  });
  const user = useApi<User>(token.get() ? 'console/me' : undefined).data;
  const sso = useSingleSignOn();

  if (error)
    return (
      <SignInFrame title="This invitation does not work">
        <Note tone="bad">{capitalize(error.message)}</Note>
        <p className="dim">
          An admin can send you a new one. If you have accepted it already, <Link href="/sign-in">sign in</Link>.
        </p>
      </SignInFrame>
    );
  if (!invitation)
    return (
      <SignInFrame title="Invitation">
        <Loading />
      </SignInFrame>
    );

  const { email, role, organization, has_account: hasAccount } = invitation;
  const isSignedIn = user?.email.toLowerCase() === email.toLowerCase();
  async function accept(fields: Fields) {
    if (!isSignedIn)
      return signIn('console/invitation/accept', {
        token: secret,
        name: fields('name') || undefined,
        password: fields('password'),
      });
    await request('POST', 'users/me/invitations', { token: secret });
    location.replace(`/?org=${organization.id}`);
  }
  return (
    <SignInFrame title={`Join ${organization.name}`}>
      <p className="dim">
        You are invited with the role <b>{role}</b>. {MEMBER_ROLES[role]}
      </p>
      {sso?.required && !isSignedIn ? (
        <>
          <p>
            To accept, sign in as <b>{email}</b>.
          </p>
          <ActionButton size="sm" action={startSingleSignOn}>
            Continue with {sso.label}
          </ActionButton>
        </>
      ) : (
        <Form submit="Accept the invitation" fullWidth onSubmit={accept}>
          <TextInput label="Email" value={email} readOnly autoComplete="username" />
          {!isSignedIn && !hasAccount && (
            <TextInput name="name" label="Your name" required autoFocus autoComplete="name" />
          )}
          {!isSignedIn && hasAccount && (
            <TextInput
              name="password"
              type="password"
              label="Your password"
              required
              autoComplete="current-password"
              description="If you use single sign-on, sign in first and then open this link again."
            />
          )}
          {!isSignedIn && !hasAccount && <NewPasswordInput label="Choose a password" />}
        </Form>
      )}
    </SignInFrame>
  );
}
