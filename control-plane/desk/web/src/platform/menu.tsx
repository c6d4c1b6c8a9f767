// A button that opens a list of actions or links.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Children, Icon, type IconName } from "ui";

interface MenuProps {
  /** What the button shows. */
  button: Children;
  /** The button's classes. */
  kind?: string;
  /** The button's name, if it shows no text. */
  label?: string;
  /** `up` opens it above the button, and `start` aligns it with the button's start. */
  place?: string;
  class?: string;
  disabled?: boolean;
  /** Mounted only while the menu is open. A click on a button or a link among them closes it. */
  children: Children;
}

const STEPS: Record<string, number> = { ArrowDown: 1, ArrowUp: -1 };
const MARGIN_PX = 8;

/** On a phone, neither side of the button may have room. */
function moveIntoView(menu: HTMLElement) {
  const { left, right } = menu.getBoundingClientRect();
  const shift = Math.max(MARGIN_PX - left, Math.min(0, innerWidth - MARGIN_PX - right));
  if (shift) menu.style.translate = `${shift}px`;
  menu.scrollIntoView({ block: "nearest" });
}

export function Menu({
  button,
  kind = "button",
  label,
  place = "",
  disabled,
  ...props
}: MenuProps) {
  const [isOpen, setOpen] = useState(false);
  const root = useRef<HTMLDivElement>(null);
  const opener = useRef<HTMLButtonElement>(null);
  const close = () => {
    opener.current?.focus();
    setOpen(false);
  };
  useLayoutEffect(() => {
    const element = root.current;
    if (!isOpen || !element) return;
    const closing = new AbortController();
    const { signal } = closing;
    const leave = ({ target }: Event) => element.contains(target as Node) || setOpen(false);
    const move = (event: KeyboardEvent) => {
      if (event.key === "Escape") close();
      const step = STEPS[event.key];
      if (!step) return;
      event.preventDefault();
      const entries = [...element.querySelectorAll<HTMLElement>(".menu :is(a, button, input)")];
      const index = entries.indexOf(event.target as HTMLElement);
      entries.at(index < 0 && step < 0 ? -1 : (index + step) % entries.length)?.focus();
    };
    // Before the entry's own handler, so that a dialog which it opens returns the focus to the button.
    const choose = ({ target }: Event) =>
      (target as Element).closest(".menu :is(a, button:not(.stays))") && opener.current?.focus();
    const finish = ({ target }: Event) =>
      (target as Element).closest(".menu :is(a, button:not(.stays))") && setOpen(false);
    addEventListener("pointerdown", leave, { signal });
    addEventListener("focusin", leave, { signal });
    element.addEventListener("keydown", move, { signal });
    element.addEventListener("click", choose, { signal, capture: true });
    element.addEventListener("click", finish, { signal });
    const menu = element.querySelector<HTMLElement>(".menu");
    if (menu) moveIntoView(menu);
    return () => closing.abort();
  }, [isOpen]);
  return (
    <div ref={root} class={`dropdown ${props.class ?? ""}`}>
      <button
        ref={opener}
        type="button"
        class={kind}
        aria-label={label}
        title={label}
        aria-expanded={isOpen}
        aria-disabled={disabled}
        onClick={() => setOpen(!isOpen && !disabled)}
      >
        {button}
      </button>
      {/* It takes the focus of a click on plain text, which would otherwise leave and close it. */}
      {isOpen && (
        <div class={`menu ${place}`} tabIndex={-1}>
          {props.children}
        </div>
      )}
    </div>
  );
}

interface MenuItemProps {
  icon?: IconName;
  /** Shown at the end of the row. */
  note?: Children;
  onClick: () => void;
  children: Children;
}

export const MenuItem = ({ icon, note, onClick, children }: MenuItemProps) => (
  <button type="button" onClick={onClick}>
    {icon && <Icon name={icon} />}
    {children}
    {note && <span class="count">{note}</span>}
  </button>
);
