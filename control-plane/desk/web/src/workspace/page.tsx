// The workspace, and the page of one call, which has the same two panes.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Badge, Button, Empty } from "ui";
import { refreshMatching } from "ui/query";
import type { Item } from "voxmesh";
import { ConversationPanes } from "../conversation/pane";
import { callerName, contactName } from "../format";
import { t } from "../language";
import { Loaded, useTitle } from "../page";
import {
  callIdOf,
  command,
  contactOf,
  conversationOf,
  customerOf,
  isCall,
  isDialling,
  stateOf,
  useAgent,
} from "../phone";
import { CallFacts, CallLog, Composer, ErasedNotice, useCaller } from "./call";
import { CustomerPane, useConnectors } from "./customer";
import { Inbox } from "./inbox";
import { Parties } from "./parties";

function titleOf({ kind, dial }: Item, name: string) {
  if (kind === "consultation") return t("Consultation about {0}", name);
  if (kind === "callback") return t("Call-back to {0}", name);
  return dial ? t("Call to {0}", name) : t("Call from {0}", name);
}

export function Workspace() {
  const all = useAgent()?.state?.items ?? [];
  const items = all.filter(
    (item) => isCall(item) || (conversationOf(item) && item.state !== "wrap_up"),
  );
  // A conversation's id, or empty for the call.
  const [choice, setChoice] = useState<string>();
  const keyOf = (item: Item) => conversationOf(item) ?? "";
  const call = items.find(isCall);
  const item = items.find((item) => keyOf(item) === choice) ?? call ?? items[0];
  const conversation = item && conversationOf(item);
  const offer = items.find(({ state }) => state === "offered");
  // Only a call takes the screen from a conversation.
  useLayoutEffect(() => setChoice(call ? "" : conversation), [call?.ticket]);
  useLayoutEffect(() => setChoice(item && keyOf(item)), [item?.ticket]);
  useLayoutEffect(
    () => void (conversation && refreshMatching(`/conversations/${conversation}`)),
    [item?.state],
  );
  useConnectors();
  useTitle(offer ? stateOf(offer).word : t("Workspace"));
  return (
    <>
      <Inbox items={items} current={item} onChoose={(item) => setChoice(keyOf(item))} />
      {conversation ? (
        <ConversationPanes key={conversation} id={conversation} item={item} />
      ) : (
        <CallPanes />
      )}
    </>
  );
}

function CallPanes() {
  const agent = useAgent();
  const calls = agent?.state?.items.filter(isCall) ?? [];
  const item = calls.find(({ state }) => state !== "wrap_up") ?? calls[0];
  // The last answered call stays on the screen, so that its note can be finished.
  const last = useRef<Item>(undefined);
  if (item && item.state !== "offered") last.current = item;
  const shown = item ?? last.current;
  const id = shown && callIdOf(shown);
  const { call, contact, contactId } = useCaller(id, shown && contactOf(shown));
  const name = contact.data ? contactName(contact.data) : callerName(shown && customerOf(shown));
  const isAvailable = agent?.state?.status === "available";
  return (
    <>
      <main class="pane conversation" id="content" tabIndex={-1}>
        <header class="topbar">
          <h1 class="truncate">{shown ? titleOf(shown, name) : t("Workspace")}</h1>
          <span class="push" />
          {shown && <Badge {...(item ? stateOf(item) : { tone: "idle", word: t("Ended") })} />}
        </header>
        {shown ? (
          <>
            <CallFacts call={call.data?.call} item={shown} />
            {agent && item && <Parties agent={agent} item={item} />}
            <CallLog {...call.data} item={item} />
            <Composer key={id} contactId={contactId} callId={id} agent={agent} item={item} />
          </>
        ) : (
          <Empty
            icon="phone"
            title={isAvailable ? t("Waiting for a call") : t("You are not taking calls")}
          >
            <p>{t("A call or a conversation appears here together with its customer.")}</p>
            {agent && !isAvailable && (
              <Button kind="primary large" onClick={() => command(agent.setStatus("available"))}>
                {t("Start taking calls")}
              </Button>
            )}
          </Empty>
        )}
      </main>
      <CustomerPane
        query={
          contactId || !call.error || (item && isDialling(item))
            ? contact
            : { ...contact, error: call.error }
        }
        isExpected={Boolean(shown)}
        isCall
      />
    </>
  );
}

export function CallPage({ id }: { id: string }) {
  const { call, contact, contactId } = useCaller(id);
  useTitle(t("Call"));
  return (
    <>
      <main class="pane conversation double" id="content" tabIndex={-1}>
        <header class="topbar">
          <h1 class="truncate">
            {contact.data ? t("Call with {0}", contactName(contact.data)) : t("Call")}
          </h1>
          <span class="push mono muted">{call.data && id}</span>
        </header>
        <Loaded query={call}>
          {(data) => (
            <>
              <CallFacts call={data.call} />
              <CallLog {...data} />
              {contactId ? (
                <Composer key={id} contactId={contactId} callId={id} />
              ) : (
                <ErasedNotice />
              )}
            </>
          )}
        </Loaded>
      </main>
      <CustomerPane query={contact} isExpected={Boolean(contactId)} isCall />
    </>
  );
}
