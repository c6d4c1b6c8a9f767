// One conversation and its customer, as the two right panes.
import { useLayoutEffect, useState } from "preact/hooks";
import { Badge, Button, Callout, Icon } from "ui";
import { ONCE } from "ui/query";
import { can, me, refreshRecord, useQuery } from "../../platform/api";
import { t } from "../../platform/language";
import { Failure, Loaded } from "../../platform/page";
import { useFallbackInterval } from "../../platform/polling";
import { isExchanged } from "../../records/conversations/log";
import { customerName, isCall, stateOfConversation } from "../../records/conversations/names";
import { conversationOf } from "../../records/tickets/items";
import { useAgent } from "../../records/tickets/phone";
import { CustomerPane } from "../customer/pane";
import { Assist, useAssistance } from "../knowledge/assist";
import { Actions } from "./actions";
import { useChanger } from "./changes";
import { Details } from "./details";
import { Thread } from "./thread";

const ASSIST_PAUSE_MS = 30_000;

/** The customer's language by conversation, while translation is on. */
const translated = new Map<string, string>();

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
    isOpen && !isCall(conversation.medium) ? id : undefined,
    transcript?.messages.findLast(isExchanged)?.id,
    ASSIST_PAUSE_MS,
  );
  const mayWrite = can("conversations");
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
            {transcript && mayWrite && <Actions transcript={transcript} changer={changer} />}
            <Button
              kind={`square customer-toggle ${showsCustomer ? "pressed" : "quiet"}`}
              icon="user"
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
              <Thread
                transcript={transcript}
                changer={changer}
                language={from || undefined}
                empathy={assistance?.empathy}
              />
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
