// The buttons above a conversation.
import { Button, dialog, Icon, type IconName } from "ui";
import { shortcutSetting } from "../../platform/access/account";
import { can, type Refusal, request, type Schemas } from "../../platform/api";
import { Field, FormDialog, openConfirmation, type Values } from "../../platform/form";
import { t } from "../../platform/language";
import { Menu, MenuItem } from "../../platform/menu";
import { openCaseDialog } from "../../records/cases/forms";
import { type Conversation, ownerOf } from "../../records/conversations/names";
import { HandoverField, readTarget, TargetField } from "../../records/tickets/targets";
import { type Change, type Changer, isMine, mayHandle, refreshConversation } from "./changes";
import { useForward } from "./forward";
import { showShortcuts } from "./shortcuts";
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

export const confirmSpam = (apply: (change: Change) => void) =>
  openConfirmation(
    t("Mark as spam"),
    t(
      "This resolves the conversation and blocks its sender, whose later messages are resolved at once. Reopening it unblocks the sender.",
    ),
    async () => void apply({ status: "resolved", is_spam: true }),
  );

function openDuplicate(resolve: (change: Change) => Promise<unknown>) {
  const submit = ({ text }: Values) =>
    resolve({
      status: "resolved",
      duplicate_of: Number(text("original").replace(/\D/g, "")),
    }).catch((error: Refusal) => {
      const isUnknown = error.fields?.includes("duplicate_of");
      throw isUnknown ? new Error(t("No other conversation has this number.")) : error;
    });
  dialog.set(
    <FormDialog title={t("Mark as a duplicate")} submit={t("Resolve")} onSubmit={submit}>
      <Field
        label={t("Number of the original conversation")}
        name="original"
        pattern=" *#?\d{1,15} *"
        required
      />
    </FormDialog>,
  );
}

interface ActionsProps {
  transcript: Schemas["Transcript"];
  changer: Changer;
}

function MoreActions({ transcript, changer }: ActionsProps) {
  const { conversation } = transcript;
  const { state, status } = conversation;
  const forward = useForward(transcript);
  const apply = (change: Change) => changer.apply(conversation, change);
  const isOwn = isMine(conversation);
  const mayResolve = state !== "closed" && mayHandle(conversation);
  const item = (isShown: unknown, icon: IconName, title: string, onClick: () => void) =>
    Boolean(isShown) && (
      <MenuItem icon={icon} onClick={onClick}>
        {title}
      </MenuItem>
    );
  return (
    <Menu kind="button quiet square" label={t("More actions")} button={<Icon name="more" />}>
      {item(isOwn && status !== "pending", "pause", t("Wait for the customer"), () =>
        apply({ status: "pending" }),
      )}
      {item(isOwn && status !== "open", "undo", t("Mark as open"), () => apply({ status: "open" }))}
      {item(can("cases"), "case", t("Add to a case"), () => addToCase(conversation))}
      {item(forward, "mail", t("Forward"), () => forward?.())}
      {item(mayResolve, "copy", t("Mark as a duplicate"), () =>
        openDuplicate((change) => changer.submit(conversation, change)),
      )}
      {item(mayResolve && !conversation.is_forward, "ban", t("Mark as spam"), () =>
        confirmSpam(apply),
      )}
      {item(shortcutSetting.value.isOn, "keys", t("Keyboard shortcuts"), showShortcuts)}
    </Menu>
  );
}

export function Actions({ transcript, changer }: ActionsProps) {
  const { conversation, cases } = transcript;
  const { state } = conversation;
  const disabled = changer.isBusy;
  const apply = (change: Change) => changer.apply(conversation, change);
  const more = <MoreActions transcript={transcript} changer={changer} />;
  if (state === "closed")
    return (
      <>
        <Button icon="undo" disabled={disabled} onClick={() => apply({ status: "open" })}>
          {t("Reopen")}
        </Button>
        {more}
      </>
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
          kind={state === "active" ? "take" : "take primary"}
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
        <Menu class="snooze" button={snooze} label={t("Snooze")} disabled={disabled}>
          <SnoozeChoices cases={cases} onChoose={apply} />
        </Menu>
      )}
      {mayHandle(conversation) && (
        <button
          type="button"
          class="button resolve"
          aria-disabled={disabled}
          // The second half of a double click would resolve the next conversation.
          onClick={({ detail }) => disabled || detail > 1 || apply({ status: "resolved" })}
        >
          <Icon name="check" />
          {t("Resolve")}
        </button>
      )}
      {more}
    </>
  );
}
