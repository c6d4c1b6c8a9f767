// The words for the states of agents, items and phones.

import type { Agent, Item, VoxmeshError } from "voxmesh";
import { t } from "../../platform/language";
import { presetName } from "../../platform/language/presets";
import type { CallFailure } from "./failures";
import { consultationOf, isCall, isDialling } from "./items";
import type { CallObstacle } from "./readiness";

export function stateOf(item: Item) {
  const states = {
    offered: { tone: "busy", word: t("Ringing") },
    active: { tone: "ok", word: t("On call") },
    held: { tone: "warn", word: t("On hold") },
    recovering: { tone: "warn", word: t("Reconnecting") },
    wrap_up: { tone: "idle", word: t("Wrap-up") },
    unconfirmed: { tone: "warn", word: t("Unconfirmed") },
  } as const;
  if (!isCall(item) && item.state === "offered")
    return { tone: "busy", word: t("Offered to you") } as const;
  if (!isCall(item) && item.state === "active") return { tone: "ok", word: t("Writing") } as const;
  if (isDialling(item) && item.state === "active")
    return { tone: "busy", word: t("Calling") } as const;
  if (consultationOf(item)) return { tone: "busy", word: t("Consulting") } as const;
  return states[item.state];
}

/** Says what a ringing call is to the user `own`. */
export function describeOffer(
  { kind, consulted_by, transferred_by, transferred_to }: Item,
  customer: string,
  own: string | undefined,
  nameOf: (id: string) => string,
) {
  if (kind === "callback") return t("Call-back to {0}", customer);
  if (consulted_by) return t("{0} is consulting you about {1}", nameOf(consulted_by), customer);
  if (own && transferred_to && transferred_to !== own)
    return t("{0} did not take the transfer of {1}", nameOf(transferred_to), customer);
  if (transferred_by && transferred_by !== own)
    return t("{0} is transferring {1} to you", nameOf(transferred_by), customer);
  return t("Incoming call from {0}", customer);
}

export const statusOf = ({ status, reason }: { status: string; reason: string | null }) => {
  const reasons: Record<string, string> = {
    missed: t("Missed offers"),
    no_phone: t("Phone unreachable"),
    no_microphone: t("No microphone"),
    direct_call: t("On a direct call"),
    monitoring: t("Monitoring"),
  };
  if (status === "available") return { tone: "ok", word: t("Available") } as const;
  if (status === "offline") return { tone: "idle", word: t("Offline") } as const;
  return {
    tone: "warn",
    word: reason ? (reasons[reason] ?? presetName(reason)) : t("Away"),
  } as const;
};

/** Returns why no call can reach the agent, whatever the status says. The microphone has its own status. */
export function outageOf(agent?: Agent): VoxmeshError | undefined {
  const error = (agent?.phone?.otherTab ?? agent?.phone)?.error ?? agent?.error;
  return error?.code === "no_microphone" ? undefined : error;
}

/** `isSurprising` marks a cause that the agent has not chosen and may not notice. */
export function describeObstacle(obstacle: CallObstacle | null) {
  const plain: Partial<Record<CallObstacle, string>> = {
    no_capacity: t("Your account takes no calls."),
    connecting: t("Connecting"),
    call: t("Until your call ends."),
    wrap_up: t("Until you finish the wrap-up."),
    offer: t("While a conversation is offered to you."),
  };
  const surprising: Partial<Record<CallObstacle, string>> = {
    no_microphone: t("No microphone"),
    not_connected: t("Not connected"),
    missed: t("Choose Available to get offers again."),
    chat: t("Calls do not ring while you have a chat."),
    email: t("Calls do not ring while you have an open e-mail."),
    no_queue: t("You are in no queue. Ask your administrator."),
    closed: t("Your queues are closed."),
    paused: t("Paused for a few seconds after a missed offer."),
    busy: t("Your open work keeps calls from ringing."),
  };
  const text = obstacle && (plain[obstacle] ?? surprising[obstacle]);
  return { text, isSurprising: Boolean(obstacle && surprising[obstacle]) };
}

/** For a waiting call that could not be taken or assigned. */
export function describeAssignFailure(error: Error & Partial<VoxmeshError>): string {
  const texts: Record<string, string> = {
    not_found: t("This caller is no longer waiting."),
    conflict: t("The call is ringing elsewhere, or the agent cannot take it now."),
    unsupported: t("This works once your operator has upgraded all servers."),
  };
  return texts[error.code ?? ""] ?? describeError(error);
}

export function describeFailure({ party, cause, status }: CallFailure): string {
  const name = party && party !== "anonymous" ? party : t("Anonymous customer");
  const texts = {
    busy: t("{0} is busy.", name),
    no_answer: t("{0} did not answer.", name),
    forbidden: t("You may not call {0}.", name),
    no_route: t("{0} is not a number that this phone can reach.", name),
    no_phone: t("{0} was not called, because your own phone did not answer.", name),
    lost: t("The connection to {0} was lost.", name),
    failed: t("The call to {0} could not be connected.", name),
  };
  return status ? `${texts[cause]} (SIP ${status})` : texts[cause];
}

/** Takes the metadata of desk's refusal. */
export function describeNumberError(text: string, metadata: Record<string, string>): string {
  const { cause = "", national = "", international = "" } = metadata;
  const texts: Record<string, string> = {
    lost_digits: t("“{0}” has lost digits in a spreadsheet.", text),
    range: t("“{0}” may be several numbers. Enter one, with + and its country code.", text),
    no_country: t("“{0}” has no country code. Enter it like +49 30 123456.", text),
    no_prefix: t("“{0}” begins with neither + nor 0, so its area code may be missing.", text),
    no_plus: t("“{0}” is no national number. Enter {1} if you mean that.", text, international),
    ambiguous: t(
      "“{0}” may be {1} or {2}. Enter the one that you mean.",
      text,
      national,
      international,
    ),
    unused: t("“{0}” is not in use in this country. Check it, or add its country code.", text),
    country_code: t("“{0}” begins with an unknown country code.", text),
    length: t("“{0}” has too many or too few digits.", text),
  };
  return texts[cause] ?? t("“{0}” is not a telephone number like +49 30 123456.", text);
}

export function describeError({ code, reason, message }: Error & Partial<VoxmeshError>): string {
  if (code !== "no_microphone") return message;
  if (reason === "missing") return t("No microphone is connected.");
  return reason === "blocked"
    ? t("The microphone is blocked. Allow it in the browser's address bar.")
    : t("The microphone does not start. Close other programs that use it.");
}
