// Dialogs and forms. Any code can call openDialog(), and <Dialogs> shows the result.

import { Button, Modal, TextInput } from '@mantine/core';
import { notifications } from '@mantine/notifications';
import { useMutation } from '@tanstack/react-query';
import { type ReactNode, createContext, useContext, useState } from 'react';
import { capitalize } from './format';
import { CodeBlock, Note } from './layout';
import { Store, useStore } from './store';

const dialogs = new Store<{ id: number; content: ReactNode; close(): void }[]>([]);
const DialogContext = createContext({ isTop: true, close() {} });
let lastId = 0;

/** Shows `content`, which must render a Dialog. The promise is fulfilled when the dialog closes. */
export function openDialog(content: ReactNode) {
  const id = ++lastId;
  const opener = document.activeElement;
  return new Promise<void>((resolve) => {
    const close = () => {
      dialogs.set(dialogs.get().filter((dialog) => dialog.id !== id));
      if (opener instanceof HTMLElement && dialogs.get().length === 0) setTimeout(() => opener.focus());
      resolve();
    };
    dialogs.set([...dialogs.get(), { id, content, close }]);
  });
}

/** Closes all dialogs. A dialog must not stay open above another screen or branch than the one that it acts on. */
export function closeDialogs() {
  for (const dialog of dialogs.get()) dialog.close();
}

addEventListener('popstate', closeDialogs);

export function Dialogs() {
  const open = useStore(dialogs);
  return open.map(({ id, content, close }) => (
    <DialogContext key={id} value={{ close, isTop: id === open.at(-1)?.id }}>
      {content}
    </DialogContext>
  ));
}

export function Dialog({ title, wide, children }: { title: string; wide?: boolean; children: ReactNode }) {
  const { close, isTop } = useContext(DialogContext);
  return (
    <Modal.Root
      opened
      onClose={close}
      size={wide ? 700 : 480}
      closeOnEscape={isTop}
      trapFocus={isTop}
      closeOnClickOutside={false}
      radius={10}
      padding="lg"
      yOffset="10vh"
      transitionProps={{ duration: 0 }}
    >
      <Modal.Overlay backgroundOpacity={0.45} />
      <Modal.Content>
        <Modal.Header role="none">
          <Modal.Title>{title}</Modal.Title>
          <Modal.CloseButton aria-label="Close" />
        </Modal.Header>
        <Modal.Body>{children}</Modal.Body>
      </Modal.Content>
    </Modal.Root>
  );
}

/** Returns the text of the field with the given name. A checkbox has "on" or "". */
export type Fields = (name: string) => string;

export interface FormProps {
  submit: string;
  onSubmit(fields: Fields): unknown;
  danger?: boolean;
  disabled?: boolean;
  children?: ReactNode;
}

/** A form that shows the progress and the error of `onSubmit`. */
export function Form({
  submit,
  onSubmit,
  danger,
  disabled,
  children,
  onCancel,
  fullWidth,
}: FormProps & { onCancel?(): void; fullWidth?: boolean }) {
  const action = useMutation({
    mutationFn: async (data: FormData) => onSubmit((name) => String(data.get(name) ?? '')),
    gcTime: 0,
  });
  return (
    <form
      className="stack"
      onSubmit={(event) => {
        event.preventDefault();
        if (!action.isPending) action.mutate(new FormData(event.currentTarget));
      }}
    >
      {children}
      {action.error && <Note tone="bad">{capitalize(action.error.message)}</Note>}
      <div className="row" style={{ justifyContent: 'flex-end', marginTop: 4 }}>
        {onCancel && (
          <Button disabled={action.isPending} onClick={onCancel}>
            Cancel
          </Button>
        )}
        <Button
          type="submit"
          variant="filled"
          color={danger ? 'red' : undefined}
          size={fullWidth ? 'sm' : 'xs'}
          fullWidth={fullWidth}
          loading={action.isPending}
          disabled={disabled}
        >
          {submit}
        </Button>
      </div>
    </form>
  );
}

/** A dialog that closes when `onSubmit` succeeds. With `confirmName`, the user must first type that name. */
export function FormDialog({
  title,
  wide,
  confirmName,
  children,
  onSubmit,
  disabled,
  ...form
}: FormProps & { title: string; wide?: boolean; confirmName?: string }) {
  const { close } = useContext(DialogContext);
  const [typed, setTyped] = useState('');
  async function submitAndClose(fields: Fields) {
    try {
      await onSubmit(fields);
    } catch (error) {
      // Closing the dialog does not stop its action, so the user must still learn that it failed.
      if (!dialogs.get().some((dialog) => dialog.close === close)) notify(capitalize((error as Error).message), 'red');
      throw error;
    }
    close();
  }
  return (
    <Dialog title={title} wide={wide}>
      <Form
        {...form}
        onSubmit={submitAndClose}
        onCancel={close}
        disabled={disabled || (confirmName !== undefined && typed !== confirmName)}
      >
        {children}
        {confirmName !== undefined && (
          <TextInput
            label={
              <>
                Type <code>{confirmName}</code> to confirm
              </>
            }
            data-autofocus
            autoComplete="off"
            value={typed}
            onChange={(event) => setTyped(event.target.value)}
          />
        )}
      </Form>
    </Dialog>
  );
}

/** Confirms a destructive action. `loss` says what will be lost. */
export function confirmLoss(options: {
  title: string;
  loss: ReactNode;
  submit: string;
  confirmName?: string;
  action(): unknown;
}) {
  const { loss, action, ...dialog } = options;
  return openDialog(
    <FormDialog {...dialog} danger onSubmit={action}>
      <p>{loss}</p>
    </FormDialog>,
  );
}

export function showSecret(title: string, explanation: string, secret: string) {
  void openDialog(
    <Dialog title={title}>
      <div className="stack">
        <p>{explanation}</p>
        <CodeBlock text={secret} />
      </div>
    </Dialog>,
  );
}

export function notify(message: string, color = 'teal') {
  notifications.show({
    message,
    color,
    withBorder: true,
    role: 'status',
    autoClose: color === 'red' ? 10_000 : 3000,
    closeButtonProps: { 'aria-label': 'Dismiss' },
  });
}

/** Reports the outcome of an action that has no form. */
export function report(action: Promise<unknown>, success?: string) {
  return action.then(
    () => success && notify(success),
    (error: Error) => notify(capitalize(error.message), 'red'),
  );
}
