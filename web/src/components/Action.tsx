import { Button, Group, Menu, Modal, Text, Tooltip } from "@mantine/core";
import { IconChevronDown } from "@tabler/icons-react";
import { createContext, useContext, useId, useRef, useState, type JSX, type ReactNode } from "react";
import { useRefusal } from "../api/hooks";
import { useLive } from "../api/live";

interface GuardedProps {
  label: string;
  /** The rights that it needs, such as "create talosoperations". */
  needs: string[];
  /** Why it cannot be used now. */
  unless?: string | false;
  look?: "primary" | "danger";
  size?: "xs";
  busy?: boolean;
  /** Tells it from other buttons with this label. */
  name?: string;
}

/** A button that stays visible, with the reason, when it cannot be used. */
export function Guarded({ label, needs, unless, look, size, busy, name, onClick }: GuardedProps & { onClick: () => void }): JSX.Element {
  const [why, id] = [useRefusal(...needs) ?? unless, useId()];
  if (!why)
    return (
      <Button
        variant={look === "primary" ? "filled" : "default"}
        c={look === "danger" ? "var(--failed)" : undefined}
        size={size}
        aria-label={name}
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
        <Button variant="default" size={size} aria-label={name} data-disabled aria-disabled aria-describedby={id}>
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

function Dialog({
  title,
  opened,
  close,
  children,
}: {
  title: string;
  opened: boolean;
  close: () => void;
  children: ReactNode;
}): JSX.Element {
  // It keeps its content while its user signs in again.
  const isShown = !useLive().signIn;
  return (
    <Modal.Root
      hidden={!isShown}
      trapFocus={isShown}
      closeOnEscape={isShown}
      opened={opened}
      onClose={close}
      size="xl"
      padding="lg"
      radius="md"
      xOffset="2vw"
      closeOnClickOutside={false}
      lockScroll={false}
    >
      <Modal.Overlay />
      <Modal.Content>
        <Modal.Header role="presentation">
          <Modal.Title fw={600} fz="lg">
            {title}
          </Modal.Title>
          <Modal.CloseButton aria-label="Close the dialog" />
        </Modal.Header>
        <Modal.Body>
          <Close value={close}>{opened && children}</Close>
        </Modal.Body>
      </Modal.Content>
    </Modal.Root>
  );
}

/** A button or an entry of a menu, with its dialog. */
export type Choice = GuardedProps & { title: string; children: ReactNode };

/** A button that opens a dialog. */
export function Action({ title, children, ...button }: Choice): JSX.Element {
  const [opened, setOpened] = useState(false);
  return (
    <>
      <Guarded {...button} onClick={() => setOpened(true)} />
      <Dialog title={title} opened={opened} close={() => setOpened(false)}>
        {children}
      </Dialog>
    </>
  );
}

/** The menu of rare and destructive actions. */
export function More({ choices, name }: { choices: Choice[]; name?: string }): JSX.Element {
  const [label, setLabel] = useState("");
  const button = useRef<HTMLButtonElement>(null);
  const chosen = choices.find((it) => it.label === label);
  const close = (): void => {
    setLabel("");
    setTimeout(() => button.current?.focus());
  };
  return (
    <>
      <Menu position="bottom-end" withinPortal={false} floatingStrategy="fixed" returnFocus={!chosen} withInitialFocusPlaceholder={false}>
        <Menu.Target>
          <Button ref={button} variant="default" aria-label={name} rightSection={<IconChevronDown size={16} aria-hidden />}>
            More
          </Button>
        </Menu.Target>
        <Menu.Dropdown maw="18rem">
          {choices.map((it) => (
            <Entry key={it.label} choice={it} choose={() => setLabel(it.label)} />
          ))}
        </Menu.Dropdown>
      </Menu>
      <Dialog title={chosen?.title ?? ""} opened={Boolean(chosen)} close={close}>
        {chosen?.children}
      </Dialog>
    </>
  );
}

function Entry({ choice, choose }: { choice: Choice; choose: () => void }): JSX.Element {
  const why = useRefusal(...choice.needs) ?? choice.unless;
  if (!why)
    return (
      <Menu.Item c={choice.look === "danger" ? "var(--failed)" : undefined} onClick={choose}>
        {choice.label}
      </Menu.Item>
    );
  return (
    <Menu.Item aria-disabled closeMenuOnClick={false} c="dimmed" style={{ cursor: "not-allowed" }}>
      {choice.label}
      <Text size="xs">{why}</Text>
    </Menu.Item>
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
  /** Without it, there is nothing to send. */
  label?: string;
  busy: boolean;
  danger?: boolean;
  disabled?: boolean;
  back?: () => void;
}): JSX.Element {
  const close = useClose();
  return (
    <Group justify="end" gap="xs">
      <Button variant="default" onClick={back ?? close}>
        {back ? "Back" : "Close"}
      </Button>
      {label && (
        <Button type="submit" color={danger ? "red" : undefined} loading={busy} disabled={disabled}>
          {label}
        </Button>
      )}
    </Group>
  );
}
