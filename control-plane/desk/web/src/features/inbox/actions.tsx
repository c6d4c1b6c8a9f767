// The buttons above a conversation.
import { Button, dialog, Icon } from "ui";
import { can, request } from "../../platform/api";
import { FormDialog, type Values } from "../../platform/form";
import { t } from "../../platform/language";
import { Menu, MenuItem } from "../../platform/menu";
import { openCaseDialog } from "../../records/cases/forms";
import { type Conversation, ownerOf } from "../../records/conversations/names";
import { HandoverField, readTarget, TargetField } from "../../records/tickets/targets";
import { type Change, type Changer, isMine, mayHandle, refreshConversation } from "./changes";
import { SnoozeChoices } from "./snooze";

export function openTransfer(conversation: Conversation) {
  const { id } = conversation;
  const owner = ownerOf(conversation);
  const draft_id = crypto.randomUUID();
  const transfer = async (values: Values) => {
    const change = { ...readTarget(values), expected_agent: owner ?? "" };
    const text = values.text("note").trim();
    if (text)
      await request(
        "POST /v1/conversations/{id}/messages",
        { id },
        { text, is_note: true, change, draft_id },
      );
    else await request("PATCH /v1/conversations/{id}", { id }, change);
    refreshConversation(id);
  };
  dialog.set(
    <FormDialog title={t("Transfer")} submit={t("Transfer")} onSubmit={transfer}>
      <TargetField isChat={conversation.medium !== "email"} except={owner} />
      <HandoverField />
    </FormDialog>,
  );
}

export const addToCase = ({ contact_id, id, subject }: Conversation) =>
  openCaseDialog(contact_id, id, subject);

export function Actions({
  conversation,
  changer,
}: {
  conversation: Conversation;
  changer: Changer;
}) {
  const { state, status } = conversation;
  const disabled = changer.isBusy;
  const apply = (change: Change) => changer.apply(conversation, change);
  if (state === "closed")
    return (
      <Button icon="undo" disabled={disabled} onClick={() => apply({ status: "open" })}>
        {t("Reopen")}
      </Button>
    );
  const snooze = (
    <>
      <Icon name="snooze" />
      <span class="word">{t("Snooze")}</span>
    </>
  );
  const isOwn = isMine(conversation);
  return (
    <>
      {!isOwn && (
        <Button
          kind={state === "active" ? "" : "primary"}
          icon="user"
          disabled={disabled}
          onClick={() => changer.take(conversation)}
        >
          {state === "active" ? t("Take over") : t("Take")}
        </Button>
      )}
      {mayHandle(conversation) && (
        <Button icon="forward" label={t("Transfer")} onClick={() => openTransfer(conversation)}>
          <span class="word">{t("Transfer")}</span>
        </Button>
      )}
      {isOwn && (
        <Menu button={snooze} label={t("Snooze")} disabled={disabled}>
          <SnoozeChoices onChoose={apply} />
        </Menu>
      )}
      {mayHandle(conversation) && (
        <button
          type="button"
          class="button"
          aria-disabled={disabled}
          // The second half of a double click would resolve the next conversation.
          onClick={({ detail }) => disabled || detail > 1 || apply({ status: "resolved" })}
        >
          <Icon name="check" />
          {t("Resolve")}
        </button>
      )}
      {(isOwn || can("cases")) && (
        <Menu kind="button quiet square" label={t("More actions")} button={<Icon name="more" />}>
          {isOwn && status !== "pending" && (
            <MenuItem icon="pause" onClick={() => apply({ status: "pending" })}>
              {t("Wait for the customer")}
            </MenuItem>
          )}
          {isOwn && status !== "open" && (
            <MenuItem icon="undo" onClick={() => apply({ status: "open" })}>
              {t("Mark as open")}
            </MenuItem>
          )}
          {can("cases") && (
            <MenuItem icon="case" onClick={() => addToCase(conversation)}>
              {t("Add to a case")}
            </MenuItem>
          )}
        </Menu>
      )}
    </>
  );
}
