// Buttons and menu entries that check the user's permissions, and the dialogs that they open.

import { Button, Group, Menu, Modal, Text, Tooltip } from "@mantine/core";
import { IconChevronDown } from "@tabler/icons-react";
import { createContext, useContext, useId, useRef, useState, type JSX, type ReactNode } from "react";
import { useRefusal } from "../api/hooks";
import { useLive } from "../api/live";

interface GuardedProps {
  label: string;
  /** The permissions that the action requires, such as "create talosoperations". */
  needs: string[];
  /** If set, the action is disabled, and this text tells the user why. */
  unless?: string | false;
  look?: "primary" | "danger";
  size?: "xs";
  busy?: boolean;
  /** The accessible name, which distinguishes buttons that have the same label. */
  name?: string;
}

/** A button that is disabled, with the reason in a tooltip, when its action is not available. */
export function GuardedButton({
  label,
  needs,
  unless,
  look,
  size,
  busy,
  name,
  onClick,
}: GuardedProps & { onClick: () => void }): JSX.Element {
  const disabledReason = useRefusal(...needs) ?? unless;
  const reasonId = useId();
  if (!disabledReason)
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
        label={disabledReason}
        multiline
        maw={300}
        withinPortal={false}
        floatingStrategy="fixed"
        events={{ hover: true, focus: true, touch: true }}
      >
        <Button variant="default" size={size} aria-label={name} data-disabled aria-disabled aria-describedby={reasonId}>
          {label}
        </Button>
      </Tooltip>
      <span id={reasonId} hidden>
        {disabledReason}
      </span>
    </>
  );
}

const CloseContext = createContext((): void => undefined);

/** Returns the function that closes the surrounding dialog. */
export function useCloseDialog(): () => void {
  return useContext(CloseContext);
}

interface DialogProps {
  title: string;
  opened: boolean;
  close: () => void;
  children: ReactNode;
}

function Dialog({ title, opened, close, children }: DialogProps): JSX.Element {
  // During a new sign-in the dialog is hidden but stays mounted, so its form keeps its values.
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
          <CloseContext value={close}>{opened && children}</CloseContext>
        </Modal.Body>
      </Modal.Content>
    </Modal.Root>
  );
}

/** Describes a button or a menu entry, and the title and content of the dialog that it opens. */
export type ActionProps = GuardedProps & { title: string; children: ReactNode };

/** A button that opens a dialog. */
export function Action({ title, children, ...button }: ActionProps): JSX.Element {
  const [opened, setOpened] = useState(false);
  return (
    <>
      <GuardedButton {...button} onClick={() => setOpened(true)} />
      <Dialog title={title} opened={opened} close={() => setOpened(false)}>
        {children}
      </Dialog>
    </>
  );
}

/** The "More" menu, which holds rare and destructive actions. Each entry opens a dialog. */
export function MoreMenu({ choices, name }: { choices: ActionProps[]; name?: string }): JSX.Element {
  const [chosenLabel, setChosenLabel] = useState("");
  const button = useRef<HTMLButtonElement>(null);
  const chosen = choices.find((choice) => choice.label === chosenLabel);
  const close = (): void => {
    setChosenLabel("");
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
          {choices.map((choice) => (
            <MenuEntry key={choice.label} choice={choice} choose={() => setChosenLabel(choice.label)} />
          ))}
        </Menu.Dropdown>
      </Menu>
      <Dialog title={chosen?.title ?? ""} opened={Boolean(chosen)} close={close}>
        {chosen?.children}
      </Dialog>
    </>
  );
}

function MenuEntry({ choice, choose }: { choice: ActionProps; choose: () => void }): JSX.Element {
  const disabledReason = useRefusal(...choice.needs) ?? choice.unless;
  if (!disabledReason)
    return (
      <Menu.Item c={choice.look === "danger" ? "var(--failed)" : undefined} onClick={choose}>
        {choice.label}
      </Menu.Item>
    );
  return (
    <Menu.Item aria-disabled closeMenuOnClick={false} c="dimmed" style={{ cursor: "not-allowed" }}>
      {choice.label}
      <Text size="xs">{disabledReason}</Text>
    </Menu.Item>
  );
}

interface DialogButtonsProps {
  /** The label of the submit button. Without a label, there is no submit button. */
  label?: string;
  busy: boolean;
  danger?: boolean;
  disabled?: boolean;
  /** If set, a "Back" button that calls this function replaces the "Close" button. */
  back?: () => void;
}

/** The buttons at the bottom of a form in a dialog. */
export function DialogButtons({ label, busy, danger, disabled, back }: DialogButtonsProps): JSX.Element {
  const close = useCloseDialog();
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
