// The messages and the history of one conversation.

import { useState } from "preact/hooks";
import { Button, Icon, type IconName, url } from "ui";
import { ONCE } from "ui/query";
import { type Schemas, useQuery } from "../../platform/api";
import { shows } from "../../platform/changes";
import { useFollow } from "../../platform/follow";
import { moment, nearMoment, resultName } from "../../platform/format";
import { t } from "../../platform/language";
import { serverText, useServerText } from "../../platform/language/server";
import { displayName, queueName } from "../../platform/names";
import { useAuthorNames } from "./authors";
import { textOf } from "./context";
import { Turn } from "./message";

shows("GET /v1/conversations/{id}", "conversation");

type Message = Schemas["MessageView"];
type NameOf = (id: string) => string;

/** Older messages are translated on request. */
const TRANSLATED_MAX = 10;
/** Older e-mails are one line each. */
const UNFOLDED_MAILS = 3;
/** Of more changes in a row, only the last is shown at first. */
const UNFOLDED_CHANGES = 2;

/** These tell the agent more than a change of owner or status. */
const NEWS: Schemas["Activity"]["type"][] = [
  "rated",
  "forwarded",
  "duplicate",
  "spam",
  "reacted",
  "edited",
  "deleted",
  "notice",
];

function describeActivity(
  activity: Schemas["Activity"],
  message: Message,
  nameOf: NameOf,
): [IconName, string] {
  const author = nameOf(message.author);
  const contexts = message.context.map((context) => `“${textOf(context) || context.url}”`);
  const about = (text: string) => [text, ...contexts].filter(Boolean).join("\n");
  switch (activity.type) {
    case "reacted":
      return message.text
        ? ["chat", about(t("The customer reacted with {0}", message.text))]
        : ["undo", about(t("The customer removed a reaction."))];
    case "edited":
      return ["chat", about(t("The customer edited a message."))];
    case "deleted":
      return ["chat", t("This message was deleted.")];
    case "notice":
      return [
        "chat",
        about(serverText(message.text) || t("The customer opened the chat from a link.")),
      ];
    case "pending":
      return ["pause", t("Waiting for the customer")];
    case "snoozed":
      return activity.case
        ? ["snooze", t("{0} snoozed it until case #{1} is resolved.", author, `${activity.case}`)]
        : ["snooze", t("{0} snoozed it until {1}.", author, nearMoment(activity.until))];
    case "forwarded":
      return ["forward", t("{0} forwarded it as #{1}.", author, `${activity.number}`)];
    case "duplicate":
      return ["copy", t("{0} marked it as a duplicate of #{1}.", author, `${activity.number}`)];
    case "spam":
      return ["ban", t("Marked as spam. The sender is blocked until it is reopened.")];
    case "rated":
      return ["chat", t("The customer rated it {0} of 5.", activity.score)];
    case "released":
      return [
        "undo",
        t("It returned to the queue, because its owner ({0}) was away.", nameOf(activity.agent)),
      ];
    case "continued":
      return ["chat", t("It continues the conversation #{0}.", activity.number)];
    case "opened": {
      const causes = {
        message: t("The customer's message opened it."),
        snooze_ended: t("The snooze ended."),
        undelivered: t("It was opened because a message was not delivered."),
        flow: t("A flow opened it."),
        user: t("Opened by {0}.", author),
      };
      return ["undo", causes[activity.cause]];
    }
  }
}

function describeEvent({ event, text, author }: Message, nameOf: NameOf) {
  const [flow = "", ...details] = text.split("\n");
  const texts: Record<Schemas["MessageEvent"], string> = {
    assigned: [text, "router"].includes(author)
      ? t("Assigned to {0}.", nameOf(text))
      : t("Assigned to {0} by {1}.", nameOf(text), nameOf(author)),
    queued: t("Entered the queue {0}.", queueName(text)),
    closed: t("Resolved by {0}.", nameOf(author)),
    agent_requested: t("The customer asked for a person."),
    not_understood: t("The bot did not understand twice, and handed over."),
    ambiguous: t("Several answers fitted, so the bot handed over."),
    flow_handover: t("The flow {0} handed over.", displayName("flow", flow)),
    flow_failed: t("A flow stopped: {0}", event === "flow_failed" ? serverText(flow) : ""),
    undelivered: t("A message was not delivered."),
    opted_out: t("The customer wants no more SMS."),
    opted_in: t("The customer accepts SMS again."),
  };
  return [event && texts[event], ...details].join("\n");
}

function CallBack({ message }: { message: Message }) {
  const { author, call_id, call_result, at } = message;
  const name = useAuthorNames()(author);
  return (
    <li class="system small muted" title={moment(at)}>
      <Icon name="phone" kind="small" />
      <a href={url`/calls/${call_id ?? ""}`}>
        {t("{0} called the customer: {1}", name, resultName(call_result))}
      </a>
    </li>
  );
}

function Event({ message }: { message: Message }) {
  useServerText();
  const nameOf = useAuthorNames();
  const { activity } = message;
  const [icon, text] = activity
    ? describeActivity(activity, message, nameOf)
    : [undefined, describeEvent(message, nameOf)];
  return (
    <li class="system small muted" title={moment(message.at)}>
      {icon && <Icon name={icon} kind="small" />}
      <span class="lines">
        {activity && "id" in activity && activity.id ? (
          <a href={url`/conversations/${activity.id}`}>{text}</a>
        ) : (
          text
        )}
        {activity?.type === "rated" && message.text && <q dir="auto">{message.text}</q>}
      </span>
    </li>
  );
}

/** Changes of owner and status. The other events tell the agent something, and are never folded. */
const isChange = ({ activity, event }: Message) =>
  activity ? !NEWS.includes(activity.type) : ["assigned", "queued", "closed"].includes(event ?? "");

function Changes({ messages }: { messages: Message[] }) {
  const [isOpen, setOpen] = useState(false);
  const shown = isOpen || messages.length <= UNFOLDED_CHANGES ? messages : messages.slice(-1);
  return (
    <>
      {shown !== messages && (
        <li class="system">
          <button type="button" class="chip" aria-expanded="false" onClick={() => setOpen(true)}>
            {t("Show {0} earlier changes", messages.length - 1)}
          </button>
        </li>
      )}
      {shown.map((message) => (
        <Event key={message.id} message={message} />
      ))}
    </>
  );
}

/** Puts changes that follow each other into one group, and every other message into its own. */
function group(messages: Message[]) {
  const groups: [Message, ...Message[]][] = [];
  for (const message of messages) {
    const last = groups.at(-1);
    if (last && isChange(last[0]) && isChange(message)) last.push(message);
    else groups.push([message]);
  }
  return groups;
}

export const isExchanged = ({ kind }: Message) => kind === "inbound" || kind === "outbound";

interface LogProps {
  transcript: Schemas["Transcript"];
  /** The customer's language, while translation is on. */
  from?: string;
  onForward?: (messageId: string) => void;
}

function Messages({ transcript, from, onForward, isLatest }: LogProps & { isLatest?: boolean }) {
  const { conversation, messages, next } = transcript;
  const [cursor, setCursor] = useState<string>();
  const older = useQuery(
    "GET /v1/conversations/{id}",
    cursor && next ? { id: conversation.id, cursor: next } : null,
    ONCE,
  ).data;
  const recent = isLatest ? messages.slice(-TRANSLATED_MAX) : [];
  const mails = conversation.medium === "email" ? messages.filter(isExchanged) : [];
  // What the customer has written since the last reply is never folded.
  const answered = mails.findLastIndex(({ kind }) => kind === "outbound");
  const folded = isLatest
    ? mails.filter((_, index) => index < answered && index < mails.length - UNFOLDED_MAILS)
    : mails;
  return (
    <>
      {older && <Messages transcript={older} from={from} onForward={onForward} />}
      {next && !cursor && (
        <li class="system">
          <Button onClick={() => setCursor(next)}>{t("Earlier messages")}</Button>
        </li>
      )}
      {group(messages).map((members) => {
        const [message] = members;
        if (isChange(message)) return <Changes key={message.id} messages={members} />;
        if (message.call_result) return <CallBack key={message.id} message={message} />;
        if (message.kind === "event") return <Event key={message.id} message={message} />;
        return (
          <Turn
            key={message.id}
            message={message}
            conversation={conversation}
            from={from}
            onForward={onForward}
            isRecent={recent.includes(message)}
            startsFolded={folded.includes(message)}
          />
        );
      })}
    </>
  );
}

export const MessageLog = (props: LogProps) => (
  <ol
    class={`log thread ${props.transcript.conversation.medium === "email" ? "" : "chat"}`}
    // biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls
    tabIndex={0}
    aria-label={t("Messages")}
    aria-live="polite"
    {...useFollow()}
  >
    <Messages {...props} isLatest />
  </ol>
);
