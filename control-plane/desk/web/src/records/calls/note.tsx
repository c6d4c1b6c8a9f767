import { Button } from "ui";
import { can, me, refreshOperations, request } from "../../platform/api";
import { openConfirmation } from "../../platform/form";
import { t } from "../../platform/language";

interface Props {
  note: { id: string; author: string };
  /** It is a message of a conversation, and not a note of a call or a contact. */
  isMessage?: boolean;
}

export function DeleteNoteButton({ note: { id, author }, isMessage }: Props) {
  const isAllowed = author === me.value?.user?.id || can("supervise");
  if (!isAllowed || !can(isMessage ? "conversations" : "notes")) return null;
  const remove = async () => {
    await request(isMessage ? "DELETE /v1/messages/{id}" : "DELETE /v1/notes/{id}", { id });
    if (isMessage) refreshOperations("GET /v1/conversations/{id}");
    else refreshOperations("GET /v1/calls/{id}", "GET /v1/contacts/{id}/timeline");
  };
  const label = t("Delete this note");
  const text = t("It is deleted for everybody, and cannot be restored.");
  return (
    <Button
      kind="quiet square delete-note"
      icon="trash"
      label={label}
      onClick={() => openConfirmation(label, text, remove, t("Delete"))}
    />
  );
}
