// What has happened in one call.

import { useEffect, useRef, useState } from "preact/hooks";
import { Button, Callout, type Children, Icon, type IconName, Properties, url, useStore } from "ui";
import { ONCE, useAction } from "ui/query";
import type { Item } from "voxmesh";
import { can, fetchBlob, type Schemas, useQuery, useUserNames } from "../../platform/api";
import { shows } from "../../platform/changes";
import { useFollow } from "../../platform/follow";
import { clock, duration, initials, languageName, moment, resultName } from "../../platform/format";
import { t } from "../../platform/language";
import { presetName } from "../../platform/language/presets";
import { queueName } from "../../platform/names";
import { Failure } from "../../platform/page";
import { useFallbackInterval } from "../../platform/polling";
import { routeOutput } from "../tickets/audio";
import { campaignOf, isDialling, startOf } from "../tickets/items";
import { DeleteNoteButton } from "./note";
import { ScreeningNotice, verification } from "./screening";
import { findLine, foundWords } from "./search";
import { agentsOf, outcomesOf, partsOf, waitOf } from "./tickets";
import { type Transcript, UtteranceTurn } from "./transcript";

const RETRY_MS = 1000;
const LEAD_IN_MS = 500;

shows("GET /v1/calls/{id}", "call");
shows("GET /v1/contacts/{id}", "profile");

/** Follows a call and its contact. `hint` is the contact that the ticket names, which saves a request. */
export function useCaller(id: string | undefined, hint?: string) {
  const call = useQuery("GET /v1/calls/{id}", id ? { id } : null, useFallbackInterval(id));
  const contactId = hint ?? call.data?.call.contact_id;
  // Each reading adds a row to the audit log, so it is not polled.
  const contact = useQuery("GET /v1/contacts/{id}", contactId ? { id: contactId } : null, ONCE);
  // The call's event may be on its way, or desk may be restarting.
  const isMissing =
    (!call.data && call.error) ||
    (!contact.data && [0, 502, 503].includes(contact.error?.status ?? 200));
  useEffect(() => {
    const timer = isMissing && setTimeout(() => (call.data ? contact : call).refresh(), RETRY_MS);
    return () => void (timer && clearTimeout(timer));
  }, [call.error, contact.error]);
  return { call, contact, contactId };
}

/** A new `seek` plays from that time of the call. */
function Player({ recording, seek }: { recording: Schemas["Recording"]; seek?: { at: number } }) {
  const audio = useRef<HTMLAudioElement>(null);
  const [source, setSource] = useState<string>();
  const action = useAction();
  useEffect(() => () => void (source && URL.revokeObjectURL(source)), [source]);
  useEffect(() => void (audio.current && routeOutput(audio.current)), [source]);
  const load = async () =>
    setSource(URL.createObjectURL(await fetchBlob(url`/v1/recordings/${recording.id}`)));
  useEffect(() => {
    if (seek && !source) action.run(load);
    if (!seek || !audio.current) return;
    audio.current.currentTime = Math.max(0, seek.at - recording.started_at - LEAD_IN_MS) / 1000;
    audio.current.play().catch(() => {});
  }, [seek, source]);
  if (recording.is_unchecked)
    return <span class="small muted">{t("The recording can be played once it is redacted.")}</span>;
  if (source)
    // biome-ignore lint/a11y/useMediaCaption: the transcript is below it
    return <audio ref={audio} src={source} controls autoplay aria-label={t("Recording")} />;
  return (
    <div>
      <Button icon="play" disabled={action.isBusy} onClick={() => action.run(load)}>
        {t("Recording")} {duration(recording.duration_s * 1000)}
      </Button>
      <Failure error={action.error} />
    </div>
  );
}

const Step = (props: { icon: IconName; children: Children }) => (
  <li class="system small muted">
    <Icon name={props.icon} />
    {props.children}
  </li>
);

/** Returns who last served the customer before this call. The customer's pane makes the same request. */
function useLastAgent(call?: Schemas["Call"]) {
  const id = call?.contact_id;
  const entries = useQuery("GET /v1/contacts/{id}/timeline", id ? { id } : null, ONCE).data?.items;
  return entries
    ?.filter((entry) => entry.id !== call?.id)
    .map((entry) => {
      if (entry.kind === "call")
        return entry.tickets.findLast(({ result }) => result === "answered")?.agent;
      return entry.kind === "conversation" ? entry.agent : null;
    })
    .find(Boolean);
}

export function CallFacts({ call, item }: { call?: Schemas["Call"]; item?: Item }) {
  const nameOf = useUserNames();
  const lastAgent = useLastAgent(item && call);
  const ticket = call?.tickets.find(({ id }) => id === item?.ticket) ?? call?.tickets.at(-1);
  const untilAnswer =
    item?.state === "active" || item?.state === "held"
      ? startOf(item) - item.entered_at
      : undefined;
  // An agent's item is one part of the call, and a past call's page shows all of them.
  const whole = item ? undefined : call;
  const waitedMs = whole ? waitOf(whole) : ticket?.result ? ticket.wait_ms : untilAnswer;
  const isUnasked = item && (item.kind === "outbound" || campaignOf(item));
  const facts = {
    [t("Queue")]: queueName(item?.queue ?? ticket?.queue),
    [item?.dial ? t("Caller ID") : t("Called")]: item?.dial ? item.from : item?.to,
    [t("Began")]: !item && call && moment(call.started_at),
    [t("Caller ID check")]: verification(call),
    [t("Waited")]: waitedMs !== undefined && !isUnasked && duration(waitedMs),
    [t("Language")]: languageName(item?.language ?? ticket?.language),
    [t("Agent")]:
      whole && (agentsOf(whole).map(nameOf).join(", ") || nameOf(ticket?.agent ?? null)),
    [t("Last agent")]: lastAgent && nameOf(lastAgent),
    [t("Outcome")]: whole
      ? outcomesOf(whole).map(presetName).join(", ")
      : presetName(ticket?.disposition),
  };
  return (
    <>
      <Properties class="context" of={facts} />
      <ScreeningNotice call={call} />
    </>
  );
}

export function CallLog({
  call,
  notes = [],
  interventions = [],
  item,
  transcript,
  customer,
}: Partial<Schemas["CallWithNotes"]> & { item?: Item; transcript?: Transcript; customer: string }) {
  const nameOf = useUserNames();
  const [seek, setSeek] = useState<{ id: string; at: number }>();
  const follow = useFollow(Boolean(item));
  const search = useStore(foundWords);
  const words = search?.id === call?.id ? search?.words : undefined;
  const found = findLine(transcript?.utterances ?? [], words ?? []);
  const rows: [number, Children][] = [];
  const step = (time: number, icon: IconName, text: string, linked?: string | null) =>
    rows.push([
      time,
      <Step key={`${time}${text}`} icon={icon}>
        {linked ? <a href={url`/calls/${linked}`}>{text}</a> : text}
      </Step>,
    ]);
  if (call) step(call.started_at, "phone", t("The call began at {0}.", clock(call.started_at)));
  if (call?.continues)
    step(call.started_at, "phone", t("Continues a dropped call"), call.continues);
  for (const { ticket, at, transferredBy } of call ? partsOf(call) : []) {
    const answeredAt = ticket.is_warm_transfer ? at : at + ticket.wait_ms;
    // Only its end marks a ticket as a warm transfer.
    const isTakeOver = interventions.some(
      (it) => it.mode === "take_over" && it.at === ticket.entered_at,
    );
    if (ticket.kind === "inbound" && !ticket.is_warm_transfer && !isTakeOver)
      step(
        at,
        "inbox",
        transferredBy
          ? t(
              "{0} transferred the call, which waited in the queue {1}.",
              nameOf(transferredBy),
              queueName(ticket.queue),
            )
          : t("Entered the queue {0}.", queueName(ticket.queue)),
      );
    if (ticket.kind === "consultation") step(at, "user", t("A consultation was requested."));
    if (ticket.result === "answered") {
      const agent = nameOf(ticket.agent);
      const talk = duration(ticket.talk_ms);
      const answer = ticket.is_warm_transfer
        ? t(
            "{0} took the call over from {1} and talked for {2}.",
            agent,
            nameOf(transferredBy ?? null),
            talk,
          )
        : t("{0} answered after {1} and talked for {2}.", agent, duration(ticket.wait_ms), talk);
      const isOutbound = ticket.kind === "outbound" || ticket.kind === "callback";
      step(
        answeredAt,
        "user",
        isOutbound ? t("{0} called, and talked for {1}.", agent, talk) : answer,
      );
      if (
        ticket.hold_ms >= 1000 &&
        !transcript?.utterances.some(({ speaker }) => speaker === "hold")
      )
        step(answeredAt, "pause", t("On hold for {0}.", duration(ticket.hold_ms)));
    } else if (ticket.result)
      step(
        answeredAt,
        "alert",
        `${resultName(ticket.ended_by === "failure" ? "dropped" : ticket.result)}, ${duration(ticket.wait_ms)}`,
      );
  }
  for (const { at, supervisor, mode } of interventions) {
    // The supervisor's ticket says more, once it has ended.
    if (call?.tickets.some((it) => it.is_warm_transfer && it.entered_at === at)) continue;
    const name = nameOf(supervisor);
    const texts: Record<string, string> = {
      whisper: t("{0} whispered to the agent.", name),
      barge: t("{0} joined the call.", name),
      take_over: t("{0} took over the call.", name),
    };
    step(at, "headset", texts[mode] ?? name);
  }
  if (item?.state === "active" && !isDialling(item))
    step(startOf(item), "user", t("You have been talking since {0}.", clock(startOf(item))));
  if (item?.state === "held") step(item.since, "pause", t("On hold since {0}.", clock(item.since)));
  if (call?.ended_at) step(call.ended_at, "end", t("The call ended at {0}.", clock(call.ended_at)));
  if (call?.lost_by)
    step(
      call.ended_at ?? Date.now(),
      "alert",
      call.continued_by ? t("Dropped, and continued in a new call") : t("Dropped by a failure"),
      call.continued_by,
    );
  if (call?.score)
    step(call.ended_at ?? Date.now(), "check", t("The caller rated it {0} of 5.", call.score));
  for (const utterance of transcript?.utterances ?? []) {
    const { id, speaker, started_at: at, ended_at } = utterance;
    const recording = call?.recordings.find(
      ({ started_at, duration_s, is_unchecked }) =>
        !is_unchecked &&
        can("recordings") &&
        started_at <= at &&
        at < started_at + duration_s * 1000,
    );
    if (speaker === "hold") step(at, "pause", t("On hold for {0}.", duration(ended_at - at)));
    else
      rows.push([
        at,
        <UtteranceTurn
          key={id}
          utterance={utterance}
          customer={customer}
          agent={nameOf(utterance.agent)}
          origin={call?.started_at ?? at}
          isFound={utterance === found}
          onPlay={recording && (() => setSeek({ id: recording.id, at }))}
        />,
      ]);
  }
  for (const note of notes) {
    rows.push([
      note.created_at,
      <li key={note.id} class="turn">
        <span class="avatar busy">{initials(nameOf(note.author))}</span>
        <div>
          <div class="row">
            <b>{nameOf(note.author)}</b>
            <time class="small muted">{clock(note.created_at)}</time>
            <DeleteNoteButton note={note} />
          </div>
          <p class="lines">{note.text}</p>
        </div>
      </li>,
    ]);
  }
  const recordings = (can("recordings") && call?.recordings) || [];
  return (
    <>
      {recordings.length > 0 && (
        <div class="row wrap players">
          {recordings.map((recording) => (
            <Player
              key={recording.id}
              recording={recording}
              seek={seek?.id === recording.id ? seek : undefined}
            />
          ))}
        </div>
      )}
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls */}
      <ol class="log" tabIndex={0} aria-label={t("Call log")} {...follow}>
        {rows.sort(([left], [right]) => left - right).map(([, row]) => row)}
      </ol>
    </>
  );
}

export const ErasedNotice = () => (
  <Callout tone="idle" icon="shield">
    {t("The customer of this call was erased.")}
  </Callout>
);
