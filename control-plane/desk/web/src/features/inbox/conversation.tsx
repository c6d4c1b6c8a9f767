// One conversation and its customer, as the two right panes.
import { useLayoutEffect, useState } from "preact/hooks";
import { Badge, Button, Callout, Icon } from "ui";
import { ONCE } from "ui/query";
import { can, me, refreshRecord, useQuery, useUserNames } from "../../platform/api";
import { initials } from "../../platform/format";
import { t } from "../../platform/language";
import { Failure, Loaded } from "../../platform/page";
import { useFallbackInterval } from "../../platform/polling";
import { useViewing } from "../../records/conversations/live";
import { isExchanged, MessageLog } from "../../records/conversations/log";
import {
  type Conversation,
  customerName,
  stateOfConversation,
} from "../../records/conversations/names";
import { conversationOf } from "../../records/tickets/items";
import { useAgent } from "../../records/tickets/phone";
import { CustomerPane } from "../customer/pane";
import { Assist, useAssistance } from "../knowledge/assist";
import { Actions } from "./actions";
import { useChanger } from "./changes";
import { Composer } from "./composer";
import { Details } from "./details";

const AVATARS_MAX = 3;
const ASSIST_PAUSE_MS = 30_000;

/** The customer's language by conversation, while translation is on. */
const translated = new Map<string, string>();

interface OthersProps {
  conversation: Conversation;
  others: ReturnType<typeof useViewing>["others"];
}

/** Who else is viewing or typing. */
function Others({ conversation, others }: OthersProps) {
  const nameOf = useUserNames();
  const describe = ({ who, activity }: OthersProps["others"][number]) => {
    if (who === "visitor") return t("{0} is typing", customerName(conversation));
    if (activity === "viewing") return t("{0} is viewing this", nameOf(who));
    return activity === "note"
      ? t("{0} is typing a note", nameOf(who))
      : t("{0} is typing a reply", nameOf(who));
  };
  const shown = others.filter(({ who, activity }) => who !== "visitor" || activity !== "viewing");
  return (
    <p class="presence row small muted" role="status">
      {shown.slice(0, AVATARS_MAX).map(({ who }) => (
        <span key={who} class="avatar tiny" aria-hidden="true">
          {who === "visitor" ? <Icon name="user" kind="small" /> : initials(nameOf(who))}
        </span>
      ))}
      <span class="truncate">{shown.map(describe).join(" · ")}</span>
      {shown.some(({ activity }) => activity !== "viewing") && (
        <span class="typing">
          <i />
          <i />
          <i />
        </span>
      )}
    </p>
  );
}

/** `back` is the address of the list. Give it the conversation as its key. */
export function ConversationPanes({ id, back }: { id: string; back: string }) {
  const query = useQuery("GET /v1/conversations/{id}", { id }, useFallbackInterval(id));
  const isRefused = query.error?.status === 403 || query.error?.status === 404;
  const transcript = isRefused ? undefined : query.data;
  const conversation = transcript?.conversation;
  // Each reading adds a row to the audit log, so it is not polled.
  const contact = useQuery(
    "GET /v1/contacts/{id}",
    conversation ? { id: conversation.contact_id } : null,
    ONCE,
  );
  const item = useAgent()?.state?.items.find((item) => conversationOf(item) === id);
  // An outsourced agent may read it only from the moment at which it is assigned.
  useLayoutEffect(
    () => void (isRefused && refreshRecord({ kind: "conversation", id })),
    [item?.state],
  );
  const [from, setFrom] = useState(translated.get(id) ?? "");
  const [showsCustomer, setShowsCustomer] = useState(false);
  const isOpen = conversation && conversation.state !== "closed";
  const assistance = useAssistance(
    isOpen ? id : undefined,
    transcript?.messages.findLast(isExchanged)?.id,
    ASSIST_PAUSE_MS,
  );
  const mayWrite = can("conversations");
  const { others, typed } = useViewing(mayWrite ? conversation : undefined);
  const changer = useChanger(id, query.refresh);
  const translate = (code: string) => setFrom(translated.set(id, code).get(id) ?? "");
  return (
    <>
      <main
        class={`pane conversation text ${showsCustomer ? "with-customer" : ""}`}
        id="content"
        tabIndex={-1}
      >
        <header class="topbar">
          <a class="button quiet square back" href={back} aria-label={t("Back to the list")}>
            <Icon name="left" />
          </a>
          <h1 class="truncate">
            <bdi>
              {conversation
                ? conversation.subject || customerName(conversation)
                : t("Conversation")}
            </bdi>
          </h1>
          {conversation?.number && <span class="muted num">#{conversation.number}</span>}
          {conversation?.state === "closed" && <Badge {...stateOfConversation(conversation)} />}
          <div class="row push actions">
            {conversation && mayWrite && <Actions conversation={conversation} changer={changer} />}
            <Button
              kind={`square customer-toggle ${showsCustomer ? "pressed" : "quiet"}`}
              icon="sliders"
              label={t("Customer and details")}
              onClick={() => setShowsCustomer(!showsCustomer)}
            />
          </div>
        </header>
        <Failure error={changer.error} />
        {item && isRefused && me.value?.user?.rights.is_outsourced ? (
          <Callout tone="idle" icon="lock">
            {t("You can read it once you have accepted it.")}
          </Callout>
        ) : (
          <Loaded query={query}>
            {(transcript) => (
              <>
                <MessageLog transcript={transcript} from={from || undefined} />
                <Others conversation={transcript.conversation} others={others} />
                {mayWrite && (
                  <Composer
                    transcript={transcript}
                    changer={changer}
                    to={from || undefined}
                    onTyping={typed}
                  />
                )}
              </>
            )}
          </Loaded>
        )}
      </main>
      <CustomerPane query={contact} isExpected={Boolean(conversation)} conversation={conversation}>
        {transcript && (
          <Details
            transcript={transcript}
            changer={mayWrite ? changer : undefined}
            from={from}
            onFrom={translate}
          />
        )}
        <Assist assistance={assistance} />
      </CustomerPane>
    </>
  );
}
