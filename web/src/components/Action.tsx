import { Button, Group, Modal, Tooltip } from "@mantine/core";
import { createContext, useContext, useId, useState, type JSX, type ReactNode } from "react";
import { useRefusal } from "../api/hooks";
import { useLive } from "../api/live";

interface GuardedProps {
  label: string;
  /** The rights that it needs, such as "create talosoperations". */
  needs: string[];
  /** Why it cannot be used now. */
  unless?: string | false;
  look?: "primary" | "danger";
  busy?: boolean;
}

/** A button that stays visible, with the reason, when it cannot be used. */
export function Guarded({ label, needs, unless, look, busy, onClick }: GuardedProps & { onClick: () => void }): JSX.Element {
  const [why, id] = [useRefusal(...needs) ?? unless, useId()];
  if (!why)
    return (
      <Button
        variant={look === "primary" ? "filled" : "default"}
        c={look === "danger" ? "var(--failed)" : undefined}
        loading={busy}
        onClick={onClick}
      >
        {label}
      </Button>
    );
  return (
    <>
      <Tooltip
        label={why}
        multiline
        maw={300}
        withinPortal={false}
        floatingStrategy="fixed"
        events={{ hover: true, focus: true, touch: true }}
      >
        <Button variant="default" data-disabled aria-disabled aria-describedby={id}>
          {label}
        </Button>
      </Tooltip>
      <span id={id} hidden>
        {why}
      </span>
    </>
  );
}

const Close = createContext((): void => undefined);

/** Returns the function that closes the dialog. */
export function useClose(): () => void {
  return useContext(Close);
}

/** A button that opens a dialog. */
export function Action({ title, children, ...button }: GuardedProps & { title: string; children: ReactNode }): JSX.Element {
  const [opened, setOpened] = useState(false);
  const close = (): void => setOpened(false);
  // It keeps its content while its user signs in again.
  const isShown = !useLive().signIn;
  return (
    <>
      <Guarded {...button} onClick={() => setOpened(true)} />
      <Modal.Root
        hidden={!isShown}
        trapFocus={isShown}
        closeOnEscape={isShown}
        opened={opened}
        onClose={close}
        size="xl"
        padding="lg"
        radius="md"
        closeOnClickOutside={false}
        lockScroll={false}
      >
        <Modal.Overlay />
        <Modal.Content>
          <Modal.Header role="presentation">
            <Modal.Title fw={600} fz="lg">
              {title}
            </Modal.Title>
            <Modal.CloseButton aria-label="Close" />
          </Modal.Header>
          <Modal.Body>
            <Close value={close}>{opened && children}</Close>
          </Modal.Body>
        </Modal.Content>
      </Modal.Root>
    </>
  );
}

/** The last line of a form in a dialog. */
export function Buttons({
  label,
  busy,
  danger,
  disabled,
  back,
}: {
  label: string;
  busy: boolean;
  danger?: boolean;
  disabled?: boolean;
  back?: () => void;
}): JSX.Element {
  const close = useClose();
  return (
    <Group justify="end" gap="xs">
      <Button variant="default" onClick={back ?? close}>
        {back ? "Back" : "Cancel"}
      </Button>
      <Button type="submit" color={danger ? "red" : undefined} loading={busy} disabled={disabled}>
        {label}
      </Button>
    </Group>
  );
}
