// The queues and colleagues to whom a call or a conversation can be passed.

import { useState } from "preact/hooks";
import { Callout, Input, type State, Status } from "ui";
import { SLOW } from "ui/query";
import { can, me, type Schemas, useQuery } from "../../platform/api";
import type { Values } from "../../platform/form";
import { duration } from "../../platform/format";
import { t } from "../../platform/language";
import { queueName } from "../../platform/names";
import { statusOf } from "./names";

const PRESENCE_INTERVAL_MS = 3000;

export type Target = { queue: string } | { agent: string };

interface Row {
  target: Target;
  name: string;
  state?: State;
  load?: string;
  isAbsent: boolean;
  isAway?: boolean;
  isOnCall?: boolean;
  isSupervisor?: boolean;
  /** The router has no connection to this agent. */
  isDisconnected?: boolean;
}

export const canOwn = (colleague: Schemas["Colleague"]) => colleague.takes_conversations;

export const useTargets = (queueInterval = 6 * SLOW) => ({
  queues: useQuery("GET /v1/centre", {}, queueInterval).data?.queues ?? [],
  colleagues: useQuery("GET /v1/colleagues", {}, 6 * SLOW).data?.items ?? [],
});

export function readTarget({ text }: Values): Target {
  if (!text("target")) throw new Error(t("Choose a queue or a colleague."));
  return JSON.parse(text("target"));
}

function describeQueue(
  { name, open }: Schemas["Queue"],
  presence?: Schemas["PresenceView"],
  isCall?: boolean,
): Row {
  const now = presence?.queues.find((queue) => queue.name === name);
  const isOpen = now?.is_open ?? open;
  const [waiting, oldestS = 0] = isCall
    ? [now?.waiting_calls, now?.oldest_call_s]
    : [now?.waiting, now?.oldest_s];
  return {
    target: { queue: name },
    name: queueName(name),
    state: isOpen ? { tone: "ok", word: t("Open") } : { tone: "idle", word: t("Closed") },
    load: waiting ? t("{0} waiting, longest {1}", waiting, duration(oldestS * 1000)) : "",
    isAbsent: !isOpen,
  };
}

function describeColleague(
  { id, name, takes_calls }: Schemas["Colleague"],
  presence?: Schemas["PresenceView"],
): Row {
  const target = { agent: id };
  if (!takes_calls) return { target, name, isAbsent: false, isSupervisor: true };
  const now = presence?.items.find((agent) => agent.id === id);
  const status = statusOf(now ?? { status: "offline", reason: null });
  return {
    target,
    name,
    state: presence && (now?.calls ? { tone: "busy", word: t("On call") } : status),
    load: now?.conversations ? t("{0} conversations", now.conversations) : "",
    isAbsent: Boolean(presence) && (now?.status ?? "offline") === "offline",
    isAway: now?.status === "away",
    isOnCall: Boolean(now?.calls),
    isDisconnected: presence && !now,
  };
}

function warnOfCallTarget({ name, isOnCall, isAway, isSupervisor }: Row, how: string) {
  if (isSupervisor)
    return t("{0} is notified, and can join your call. Keep talking until then.", name);
  if (!isOnCall || isAway) return undefined;
  return how === "consult"
    ? t("{0} is on a call, and is rung after it.", name)
    : t("{0} is on a call. After 30 s, anybody in the queue can get the caller.", name);
}

const rank = ({ isAbsent, state }: Row) => (isAbsent ? 2 : state?.tone === "ok" ? 0 : 1);

interface TargetFieldProps {
  /** A call needs somebody now. A conversation can wait for a closed queue or an absent colleague. */
  isCall?: boolean;
  isChat?: boolean;
  /** What happens to the call. A consultation can also ask a supervisor for help. */
  how?: "transfer" | "consult";
  /** It lists no queues, and for a call only those who are free, and the user, can be chosen. */
  isAssignment?: boolean;
  /** Not offered. */
  except?: string | null;
}

/** A field of a form, which `readTarget` reads. While desk is down, it shows no presence. */
export function TargetField(props: TargetFieldProps) {
  const { isCall, isChat, how, isAssignment, except = me.value?.user?.id } = props;
  const { queues, colleagues } = useTargets();
  const query = useQuery("GET /v1/presence", {}, PRESENCE_INTERVAL_MS);
  const presence = query.error ? undefined : query.data;
  const [words, setWords] = useState("");
  const [chosen, setChosen] = useState("");
  const describe = (isListed: (colleague: Schemas["Colleague"]) => boolean) =>
    colleagues
      .filter((colleague) => colleague.id !== except && isListed(colleague))
      .map((colleague) => describeColleague(colleague, presence));
  const groups = {
    [t("Queues")]: isAssignment
      ? []
      : queues.map((queue) => describeQueue(queue, presence, isCall)),
    [t("Agents")]: describe(({ takes_calls }) => takes_calls),
    [t("Supervisors")]: describe(
      (other) => (!isCall || how === "consult") && !other.takes_calls && canOwn(other),
    ),
  };
  const fits = ({ name }: Row) =>
    name.toLocaleLowerCase().includes(words.trim().toLocaleLowerCase());
  const found = Object.values(groups).flat().filter(fits);
  const selected =
    found.length === 1 ? found[0] : found.find((row) => JSON.stringify(row.target) === chosen);
  const isOwn = ({ target }: Row) => "agent" in target && target.agent === me.value?.user?.id;
  const isUnfit = (row: Row) => {
    if (!isCall || !isAssignment) return isCall && (row.isAbsent || row.isAway);
    const tone = row.state?.tone ?? "ok";
    // Assigning a call to oneself sets the status.
    return isOwn(row) ? tone === "busy" : tone !== "ok";
  };
  const isAway = ["warn", "idle"].includes(selected?.state?.tone ?? "");
  const warning = () => {
    if (isAssignment && isCall) {
      if (Object.values(groups).flat().every(isUnfit))
        return [
          t("No agent is free for a call. Wait for one, or set one who is away to Available."),
          can("phone")
            ? ""
            : t("Answering waiting callers and calling numbers need the agent role."),
        ].join(" ");
      return selected && isOwn(selected) && isAway && t("Your status becomes Available.");
    }
    if (how && selected) return warnOfCallTarget(selected, how);
    if (isCall || !selected || !("agent" in selected.target)) return undefined;
    // An outsourced agent learns nobody's presence.
    if (me.value?.user?.rights.is_outsourced) return undefined;
    if (isChat && selected.isDisconnected)
      return t(
        "{0} is not connected as an agent, so an open chat may return to its queue. To ask for help, mention them in a note.",
        selected.name,
      );
    return isAway && t("{0} is away, so the customer may have to wait.", selected.name);
  };
  const option = (row: Row) => {
    const value = JSON.stringify(row.target);
    const isDisabled = isUnfit(row);
    return (
      <label key={value} class="row check">
        <input
          type="radio"
          name="target"
          value={value}
          disabled={isDisabled}
          checked={value === chosen || (found.length === 1 && !isDisabled)}
          onChange={() => setChosen(value)}
        />
        <bdi class="truncate grow">{row.name}</bdi>
        <span class="small muted">{row.load}</span>
        <span class="small">{row.state && <Status {...row.state} />}</span>
      </label>
    );
  };
  const label = isAssignment ? t("Agent") : t("To a queue or a colleague");
  return (
    <div class="field tight">
      <span>{label}</span>
      <Input
        label={isAssignment ? t("Search") : t("Search queues and colleagues")}
        value={words}
        onInput={setWords}
      />
      <div class="targets scroll" role="radiogroup" aria-label={label} tabIndex={0}>
        {found.length === 0 && <p class="muted">{t("Nothing was found.")}</p>}
        {Object.entries(groups).flatMap(([title, rows]) => {
          const shown = rows.filter(fits).sort((left, right) => rank(left) - rank(right));
          return shown.length
            ? [
                <p key={title} class="label">
                  {title}
                </p>,
                ...shown.map(option),
              ]
            : [];
        })}
      </div>
      {warning() && <Callout tone="warn">{warning()}</Callout>}
    </div>
  );
}

export const HandoverField = () => (
  <label class="field">
    <span>{t("Note for the next agent")}</span>
    <textarea class="input" name="note" rows={2} dir="auto" />
  </label>
);
