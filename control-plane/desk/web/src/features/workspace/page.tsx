// The two panes of a call, in the inbox and on the page of a past call.

import { useRef } from "preact/hooks";
import { Badge, Button, Empty, useStore } from "ui";
import { ONCE, SLOW } from "ui/query";
import { navigate } from "ui/router";
import type { Agent, Item } from "voxmesh";
import { useQuery } from "../../platform/api";
import { callerName, contactName } from "../../platform/format";
import { t } from "../../platform/language";
import { displayName } from "../../platform/names";
import { Loaded, useTitle } from "../../platform/page";
import { CallFacts, CallLog, ErasedNotice, useCaller } from "../../records/calls/log";
import {
  TranscriptBadge,
  TranslationButton,
  TriggerAlert,
  useTranscript,
} from "../../records/calls/transcript";
import {
  callIdOf,
  campaignOf,
  contactOf,
  customerOf,
  droppedCallOf,
  isCall,
  isDialling,
  isTestCall,
  isWrappingUp,
} from "../../records/tickets/items";
import { describeObstacle, outageOf, stateOf } from "../../records/tickets/names";
import { command, liveCallOf, takesCalls } from "../../records/tickets/phone";
import { callObstacleOf } from "../../records/tickets/readiness";
import { useCallAgent } from "../../records/tickets/supervision";
import { PreviewBar, preview } from "../campaigns/preview";
import { Composer, editableTicket } from "../customer/notes";
import { CustomerPane } from "../customer/pane";
import { Assist, PhraseAlerts, UpsetHint, useAssistance } from "../knowledge/assist";
import { useOwnVoicemail, VoicemailNotice } from "./call-back";
import { DroppedNotice } from "./dropped";
import { TestCallOffer } from "./test-call";

function titleOf(item: Item, name: string) {
  const { kind, dial } = item;
  if (kind === "consultation") return t("Consultation about {0}", name);
  if (isTestCall(item)) return t("Test call");
  const campaign = campaignOf(item);
  if (campaign) return `${t("Call to {0}", name)} · ${displayName("campaign", campaign)}`;
  if (kind === "callback") return t("Call-back to {0}", name);
  return dial ? t("Call to {0}", name) : t("Call from {0}", name);
}

function Idle({ agent }: { agent?: Agent }) {
  const hasChannels = useQuery("GET /v1/channels", {}, 6 * SLOW).data?.items.length;
  const isAvailable = agent?.state?.status === "available";
  const obstacle = callObstacleOf(agent, takesCalls());
  const { text, isSurprising } = describeObstacle(obstacle);
  const start = hasChannels ? t("Start taking calls and messages") : t("Start taking calls");
  const [waiting, notWaiting] = takesCalls()
    ? [t("Waiting for a call"), t("You are not taking calls")]
    : [t("Waiting for a message"), t("You are not taking messages")];
  return (
    <Empty
      icon={takesCalls() ? "phone" : "chat"}
      title={isAvailable && !isSurprising && !outageOf(agent) ? waiting : notWaiting}
    >
      <p>
        {isSurprising
          ? text
          : t("Calls and chats are offered at the top of the page. E-mail appears in Mine.")}
      </p>
      {agent && !isAvailable && (
        <Button kind="primary large" onClick={() => command(agent.setStatus("available"))}>
          {takesCalls() ? start : t("Start taking messages")}
        </Button>
      )}
      <TestCallOffer />
    </Empty>
  );
}

/** On a phone, the customer's pane is below the call's. */
const ToCustomer = () => (
  <Button
    kind="quiet square to-customer"
    icon="user"
    label={t("Customer and details")}
    onClick={() => document.querySelector(".pane.customer")?.scrollIntoView()}
  />
);

/** The call in progress, the last one, or the next lead. */
export function CallPanes() {
  const agent = useCallAgent();
  const calls = agent?.state?.items.filter(isCall) ?? [];
  const item = calls.find(({ state }) => state !== "wrap_up") ?? calls[0];
  // The last answered call stays on the screen, so that its note can be finished.
  const last = useRef<Item>(undefined);
  if (item && item.state !== "offered") last.current = isTestCall(item) ? undefined : item;
  const live = liveCallOf(agent);
  const direct = live && !live.ticket && live.state !== "ringing" && !item ? live : undefined;
  const previewed = useStore(preview)?.contact_id;
  const lead = (!direct && previewed) || undefined;
  if (lead && !item) last.current = undefined;
  const shown = direct ? undefined : (item ?? last.current);
  const isTest = shown && isTestCall(shown);
  const id = shown && !isTest ? callIdOf(shown) : undefined;
  const { call, contact, contactId } = useCaller(id, shown ? contactOf(shown) : lead);
  const name = contact.data ? contactName(contact.data) : callerName(shown && customerOf(shown));
  const transcript = useTranscript(id, Boolean(call.data?.call.contact_id));
  const said = transcript?.utterances.filter(({ status }) => status === "final").length ?? 0;
  const hasTranscript = transcript && transcript.state !== "none";
  const assistance = useAssistance(hasTranscript ? id : undefined, said);
  const voicemail = useOwnVoicemail(shown?.kind === "outbound" ? contactId : undefined);
  const isOver = !item || item.state === "wrap_up";
  // A reconnection goes on with the notes of the dropped call.
  const dropped = shown && droppedCallOf(shown);
  const earlierNotes =
    useQuery("GET /v1/calls/{id}", dropped ? { id: dropped } : null, ONCE).data?.notes ?? [];
  const notes = [...earlierNotes, ...(call.data?.notes ?? [])];
  const isDropped = shown?.lost_by || call.data?.call.lost_by;
  const isUnreached = shown?.dial && shown.dial !== "active" && isOver;
  const awaited = isDropped ? id : isUnreached && dropped;
  const isAvailable = agent?.state?.status === "available";
  const idleTitle = direct ? t("Call with {0}", direct.peer) : t("Workspace");
  return (
    <>
      <main
        class={`pane conversation ${item || lead ? "call" : "idle-call"}`}
        id="content"
        tabIndex={-1}
      >
        <header class="topbar">
          <h1 class="truncate">{shown ? titleOf(shown, name) : lead ? name : idleTitle}</h1>
          <span class="push" />
          <TranscriptBadge transcript={transcript} />
          {shown && <Badge {...(item ? stateOf(item) : { tone: "idle", word: t("Ended") })} />}
          {id && !isOver && item.state !== "offered" && (
            <TranslationButton id={id} transcript={transcript} />
          )}
          {shown && <ToCustomer />}
        </header>
        {isTest ? (
          <Empty icon="phone" title={t("This is your test call")}>
            <p>{t("A real call shows its customer here. This one appears in no report.")}</p>
            {agent && isWrappingUp(shown) && (
              <Button kind="primary" icon="check" onClick={() => command(agent.done(shown.ticket))}>
                {t("Done")}
              </Button>
            )}
          </Empty>
        ) : shown ? (
          <>
            <CallFacts call={call.data?.call} item={shown} />
            <CallLog
              {...call.data}
              notes={notes}
              item={item}
              transcript={transcript}
              customer={name}
            />
            <div class="alerts">
              {!isOver && <TriggerAlert transcript={transcript} />}
              {awaited && <DroppedNotice id={awaited} />}
              {voicemail && <VoicemailNotice href={voicemail} />}
              {!isOver && transcript?.sentiment === "negative" && (
                <UpsetHint phrase={assistance?.empathy} />
              )}
              <PhraseAlerts assistance={assistance} isOver={isOver && said > 0} />
            </div>
            <Composer
              key={dropped ?? id}
              contactId={contactId}
              callId={id}
              noteCallId={dropped}
              call={call.data?.call}
              ticket={
                shown.state === "offered" || shown.kind === "consultation"
                  ? undefined
                  : shown.ticket
              }
              agent={agent}
              item={item}
              hasTranscript={said > 0}
              onDone={() => voicemail && navigate(voicemail)}
            />
          </>
        ) : direct ? (
          <Empty icon="phone" title={t("On a direct call")} />
        ) : lead ? (
          <Empty icon="out" title={t("Read about this lead, and then call or skip it")} />
        ) : (
          <Idle agent={agent} />
        )}
        {isAvailable && !item && <PreviewBar />}
      </main>
      {(shown || lead) && (
        <CustomerPane
          query={
            contactId || !call.error || (item && isDialling(item))
              ? contact
              : { ...contact, error: call.error }
          }
          isExpected={!isTest}
          isCall={!lead || Boolean(shown)}
          isLead={Boolean(lead && !shown)}
        >
          <Assist assistance={assistance} />
        </CustomerPane>
      )}
    </>
  );
}

export function CallPage({ id }: { id: string }) {
  const { call, contact, contactId } = useCaller(id);
  const transcript = useTranscript(id, Boolean(contactId));
  const customer = contact.data ? contactName(contact.data) : t("Customer");
  const agent = useCallAgent();
  // The record learns of the user's own part of the call only some time after it has begun.
  const item = agent?.state?.items.findLast(
    (one) => callIdOf(one) === id && one.state !== "offered" && one.kind !== "consultation",
  );
  useTitle(t("Call"));
  return (
    <>
      <main class="pane conversation" id="content" tabIndex={-1}>
        <header class="topbar">
          <h1 class="truncate">
            {contact.data ? t("Call with {0}", contactName(contact.data)) : t("Call")}
          </h1>
          <span class="push mono muted">{call.data && id}</span>
          <TranscriptBadge transcript={transcript} />
        </header>
        <Loaded query={call}>
          {(data) => (
            <>
              <CallFacts call={data.call} />
              <CallLog {...data} transcript={transcript} customer={customer} />
              {contactId ? (
                <Composer
                  key={id}
                  contactId={contactId}
                  callId={id}
                  call={data.call}
                  ticket={item?.ticket ?? editableTicket(data.call)?.id}
                  agent={agent}
                  item={item}
                  hasTranscript={Boolean(transcript?.utterances.length)}
                />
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
