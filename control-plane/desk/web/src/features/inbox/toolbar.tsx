// The composer's last row.
import "@github/markdown-toolbar-element";
import { h } from "preact";
import { useRef } from "preact/hooks";
import { Button, Icon, type IconName } from "ui";
import { t } from "../../platform/language";
import { Menu, MenuItem } from "../../platform/menu";
import type { Change } from "./changes";
import { EDITOR_ID } from "./focus";
import { snoozeUntil, tomorrow, weekdayAndTime } from "./snooze";

export function MarkdownButtons() {
  const button = (style: string, icon: IconName, label: string) => (
    <button
      type="button"
      class="button quiet square"
      data-md-button={style}
      aria-label={label}
      title={label}
    >
      <Icon name={icon} />
    </button>
  );
  return h(
    "markdown-toolbar",
    { for: EDITOR_ID, "aria-label": t("Formatting") },
    button("bold", "bold", t("Bold")),
    button("italic", "italic", t("Italic")),
    button("unordered-list", "bullets", t("List")),
    button("link", "link", t("Link")),
  );
}

export function AttachButton({ onFiles }: { onFiles: (files: File[]) => void }) {
  const picker = useRef<HTMLInputElement>(null);
  return (
    <>
      <input
        type="file"
        hidden
        multiple
        ref={picker}
        onChange={({ currentTarget }) => {
          const chosen = [...(currentTarget.files ?? [])];
          currentTarget.value = "";
          onFiles(chosen);
        }}
      />
      <Button
        kind="quiet square"
        icon="clip"
        label={t("Attach a file")}
        onClick={() => picker.current?.click()}
      />
    </>
  );
}

interface SendProps {
  isMail: boolean;
  disabled: boolean;
  onSend: (change?: Change) => void;
}

export function SendButtons({ isMail, disabled, onSend }: SendProps) {
  return (
    <div class="row push">
      <Button disabled={disabled} onClick={() => onSend({ status: "resolved" })}>
        {t("Send and resolve")}
      </Button>
      <div class="button-group">
        <Button kind="primary" disabled={disabled} onClick={() => onSend()}>
          {t("Send")}
        </Button>
        <Menu
          kind="button primary square"
          place="up"
          label={t("More ways to send")}
          button={<Icon name="down" />}
          disabled={disabled}
        >
          <MenuItem
            icon={isMail ? "undo" : "pause"}
            onClick={() => onSend({ status: isMail ? "open" : "pending" })}
          >
            {isMail ? t("Send and keep open") : t("Send and wait for the customer")}
          </MenuItem>
          <MenuItem
            icon="snooze"
            note={weekdayAndTime(tomorrow())}
            onClick={() => onSend(snoozeUntil(tomorrow()))}
          >
            {t("Send and snooze")}
          </MenuItem>
        </Menu>
      </div>
    </div>
  );
}
