import type { State } from "ui";
import type { Schemas } from "../../platform/api";
import { count, percent } from "../../platform/format";
import { t } from "../../platform/language";

export type Campaign = Schemas["CampaignSummary"];

export const modeName = (mode: Campaign["mode"]) =>
  ({
    preview: t("Preview dialling"),
    progressive: t("Progressive"),
    predictive: t("Predictive"),
    agentless: t("Agentless"),
  })[mode];

export function stateOf({ is_running, problem, slowdown }: Campaign): State {
  if (!is_running) return { tone: "idle", word: t("Stopped") };
  if (problem) return { tone: "danger", word: t("Not dialling") };
  return slowdown ? { tone: "warn", word: t("Slowed down") } : { tone: "ok", word: t("Running") };
}

export function explainSlowdown({ cause, calls_per_minute }: Schemas["Slowdown"]): string {
  const why = {
    carrier: t("The carrier refuses calls, perhaps because they come too fast."),
    limit: t("A cap or a trunk's limit is reached."),
    unreachable: t("The carrier cannot be reached."),
  }[cause];
  return `${why} ${t("Calls per minute for now: {0}. Leads lose no attempt.", count(calls_per_minute))}`;
}

export const abandonment = ({ today }: Campaign) =>
  today.answered ? percent(today.abandoned / today.answered, 1) : undefined;

/** Takes the result of an attempt, or the rule that has ended a lead. */
export function outcomeName(result: string): string {
  const names: Record<string, string> = {
    answered: t("Answered"),
    abandoned: t("Abandoned"),
    machine: t("Answering machine"),
    busy: t("Busy"),
    no_answer: t("No answer"),
    failed: t("The call failed"),
    not_dialled: t("Not dialled"),
    congestion: t("No capacity"),
    do_not_call: t("On a do-not-call list"),
    no_consent: t("No consent"),
    attempt_limit: t("Too many attempts"),
    market_forbids: t("Its market forbids this mode"),
    market_limits: t("Its market forbids these limits"),
    market_caller_id: t("Its market forbids this caller ID"),
    market_registry: t("Its market needs a recent do-not-call registry"),
    no_time_zone: t("No time zone"),
    not_allowed: t("A minor, or the number was removed"),
  };
  return names[result] ?? t("End unknown");
}
