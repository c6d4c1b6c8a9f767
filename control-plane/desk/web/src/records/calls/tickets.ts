// What a call's tickets say together. A transferred call has several.
import type { Schemas } from "../../platform/api";

type Call = Pick<Schemas["Call"], "tickets">;

export const agentsOf = ({ tickets }: Call) => [
  ...new Set(tickets.flatMap(({ agent, result }) => (result === "answered" && agent) || [])),
];

export const outcomesOf = ({ tickets }: Call) => [
  ...new Set(tickets.flatMap(({ disposition }) => disposition || [])),
];

/** Undefined until a caller's wait has ended. A customer who is called does not wait. */
export function waitOf({ tickets }: Call) {
  const waits = tickets.filter((it) => it.kind === "inbound" && it.result && !it.is_warm_transfer);
  return waits.length > 0 ? waits.reduce((sum, { wait_ms }) => sum + wait_ms, 0) : undefined;
}

/** Adds when each wait began or its agent took over, and who transferred the caller there. */
export function partsOf({ tickets }: Call) {
  let transfer: { agent: string | null; at: number } | undefined;
  return tickets.map((ticket) => {
    const { kind, agent, ended_by, entered_at, wait_ms, talk_ms, hold_ms } = ticket;
    if (kind === "consultation") return { ticket, at: entered_at };
    // After a failed transfer, a caller keeps the earlier place in the queue.
    const at = Math.max(entered_at, transfer?.at ?? 0);
    const transferredBy = transfer?.agent;
    const end = (ticket.is_warm_transfer ? entered_at : at) + wait_ms + talk_ms + hold_ms;
    transfer = ended_by === "transfer" ? { agent, at: end } : undefined;
    return { ticket, at, transferredBy };
  });
}
