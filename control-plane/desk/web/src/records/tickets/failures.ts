// Finds out that a call has failed, and why.
import type { CallControls, Item } from "voxmesh";
import { customerOf, isCall, isDialling } from "./items";

export interface CallFailure {
  party: string | null;
  cause: "busy" | "no_answer" | "forbidden" | "no_route" | "no_phone" | "lost" | "failed";
  /** The SIP status, if it is known. */
  status?: string;
}

const CAUSES: Record<string, CallFailure["cause"]> = {
  403: "forbidden",
  404: "no_route",
  408: "no_answer",
  480: "no_answer",
  484: "no_route",
  486: "busy",
  // The mesh has cancelled a call that rang for too long.
  487: "no_answer",
  600: "busy",
  603: "busy",
  604: "no_route",
};

export const causeOfStatus = (status: string | number) => CAUSES[status] ?? "failed";

type Call = Pick<CallControls, "peer" | "ticket" | "ended">;

export function failureOfDirectCall({ peer, ticket, ended }: Call): CallFailure | undefined {
  if (ticket || !ended || ended.by === "local") return undefined;
  const code = /^\d{3}(?= )/.exec(ended.reason)?.[0];
  if (code) return { party: peer, cause: causeOfStatus(code), status: ended.reason };
  return ended.by === "lost" ? { party: peer, cause: "lost" } : undefined;
}

function causeOf(old: Item | undefined, item: Item | undefined, hasHungUp: boolean) {
  const dial = item?.dial;
  if (dial === "busy" || dial === "no_answer" || dial === "failed")
    return dial === old?.dial ? undefined : dial;
  if (!old || old.state === "wrap_up" || hasHungUp) return undefined;
  if (old.state === "recovering") return item ? undefined : "lost";
  // The offer of a call-back may also have been declined, or passed to a colleague.
  if (old.state === "offered") return !item && old.kind === "outbound" ? "no_phone" : undefined;
  // Without a wrap-up, the item leaves before it shows the result.
  const isOver = !item || (item.state === "wrap_up" && dial !== "active");
  return isDialling(old) && isOver ? "failed" : undefined;
}

/** Compares two states of the agent. `call` is the phone's last one. */
export function failureOfItems(
  before: Item[],
  after: Item[],
  call?: Call,
): CallFailure | undefined {
  for (const known of [...after, ...before].filter(isCall)) {
    const find = (items: Item[]) => items.find(({ ticket }) => ticket === known.ticket);
    const hasHungUp = call?.ticket === known.ticket && call.ended?.by === "local";
    const cause = causeOf(find(before), find(after), hasHungUp);
    const status = find(after)?.dial_status;
    if (cause && status)
      return { party: customerOf(known), cause: causeOfStatus(status), status: `${status}` };
    if (cause) return { party: customerOf(known), cause };
  }
}
