// Forwarding to a third party.

import { dialog, Icon, url } from "ui";
import { SLOW } from "ui/query";
import { can, me, request, type Schemas, useQuery } from "../../platform/api";
import { Choice, Field, FormDialog } from "../../platform/form";
import { nearMoment } from "../../platform/format";
import { t } from "../../platform/language";
import { namedOptions } from "../../platform/names";
import { isExchanged } from "../../records/conversations/log";
import type { Conversation } from "../../records/conversations/names";

const EXCERPT_LENGTH = 60;

interface ForwardProps {
  transcript: Schemas["Transcript"];
  channels: string[];
  messageId?: string;
}

function ForwardDialog({ transcript, channels, messageId }: ForwardProps) {
  const { conversation, messages } = transcript;
  const { id, subject, number } = conversation;
  const quotable = messages
    .filter(isExchanged)
    .map(({ id, at, text }) => [id, `${nearMoment(at)} · ${text.slice(0, EXCERPT_LENGTH)}`]);
  // A message of an earlier page is not among them.
  const isListed = !messageId || quotable.some(([other]) => other === messageId);
  return (
    <FormDialog
      title={t("Forward")}
      submit={t("Send")}
      onSubmit={({ text }) =>
        request(
          "POST /v1/conversations/{id}/forwards",
          { id },
          {
            to: text("to"),
            subject: text("subject"),
            text: text("text"),
            channel: text("channel") || null,
            message_id: isListed ? text("message") || null : messageId,
          },
        )
      }
    >
      <p class="secondary">
        {t("This begins a separate e-mail conversation, which the customer never sees.")}
      </p>
      <Field label={t("To (recipients)")} name="to" type="email" required />
      {channels.length > 1 && (
        <Choice
          label={t("Channel")}
          name="channel"
          value={conversation.channel}
          options={Object.entries(namedOptions("channel", channels))}
        />
      )}
      <Field label={t("Subject")} name="subject" value={`Fwd: ${subject || `#${number}`}`} />
      <label class="field">
        <span>{t("Text")}</span>
        <textarea class="input" name="text" rows={4} dir="auto" required />
      </label>
      {isListed && (
        <Choice
          label={t("Message to quote, with its files")}
          name="message"
          value={messageId ?? messages.findLast(({ kind }) => kind === "inbound")?.id ?? ""}
          options={[["", t("None")], ...quotable]}
        />
      )}
    </FormDialog>
  );
}

/** Returns the function that opens the dialog, if this user can forward. */
export function useForward(transcript: Schemas["Transcript"]) {
  const isAllowed = can("conversations") && !me.value?.user?.rights.is_outsourced;
  const all = useQuery("GET /v1/channels", isAllowed ? {} : null, 6 * SLOW).data?.items ?? [];
  const channels = all.flatMap((it) =>
    it.kind === "email" && it.writes_to_addresses ? it.name : [],
  );
  if (channels.length === 0) return undefined;
  return (messageId?: string) =>
    dialog.set(<ForwardDialog transcript={transcript} channels={channels} messageId={messageId} />);
}

export const ForwardNotice = ({ conversation }: { conversation: Conversation }) => (
  <div class="notice row warn forwarded">
    <Icon name="forward" />
    <p>
      <b>
        {t("Replies go to {0}, not to the customer.", conversation.address ?? t("Third party"))}
      </b>{" "}
      {conversation.linked_id && (
        <a href={url`/conversations/${conversation.linked_id}`}>
          {t("Open the customer's conversation")}
        </a>
      )}
    </p>
  </div>
);
