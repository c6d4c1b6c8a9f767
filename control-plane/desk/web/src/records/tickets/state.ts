// What the agent's tab knows besides the router's last message.
import type { Item, WaitingTicket } from "voxmesh";

export interface State {
  waiting: WaitingTicket[];
  /** Why the last command or call failed. */
  refusal: string;
  /** When the last call began, which its item forgets at each hold. A direct call's id stands for a ticket. */
  answered?: { ticket: string; at: number };
  /** The extension of the number that was called last, which is dialled by DTMF. */
  extension?: { number: string; digits: string };
  /** The last transfer to a number, whose result the router does not report. */
  transfer?: Transfer;
  /** By ticket, for as long as the agent has it. */
  notes: Record<string, Notes>;
}

export interface Transfer {
  ticket: string;
  callId: string;
  number: string;
  at: number;
  hasFailed?: boolean;
  /** The SIP status with which it has failed. */
  status?: number;
}

interface Notes {
  /** The keys of the steps of older-nodes.ts that are under way or done. */
  steps: string[];
}

export type Action =
  | { type: "items"; items: Item[] }
  | { type: "direct call"; id: string; now: number }
  | { type: "waiting"; tickets: WaitingTicket[] }
  | { type: "refusal"; message: string }
  | { type: "extension"; extension?: State["extension"] }
  | { type: "transfer"; transfer?: Transfer }
  | { type: "step began" | "step failed"; ticket: string; key: string };

export const INITIAL: State = { waiting: [], refusal: "", notes: {} };

export const isCall = ({ channel }: { channel: string }) => channel === "voice";

export function reduce(state: State, action: Action): State {
  switch (action.type) {
    case "items":
      return followItems(state, action.items);
    case "direct call":
      if (state.answered?.ticket === action.id) return state;
      return { ...state, answered: { ticket: action.id, at: action.now } };
    case "waiting":
      return { ...state, waiting: action.tickets };
    case "refusal":
      return { ...state, refusal: action.message };
    case "extension":
      return { ...state, extension: action.extension };
    case "transfer":
      return { ...state, transfer: action.transfer };
    case "step began":
      return note(state, action.ticket, ({ steps }) => ({ steps: [...steps, action.key] }));
    case "step failed":
      return note(state, action.ticket, ({ steps }) => ({
        steps: steps.filter((key) => key !== action.key),
      }));
  }
}

function followItems(state: State, items: Item[]): State {
  const call = items.find((item) => isCall(item) && item.state === "active");
  const isNew = call && call.ticket !== state.answered?.ticket;
  const notes = items.map(({ ticket }) => [ticket, notesOf(state, ticket)]);
  const next = items.find((item) => isCall(item) && !Object.hasOwn(state.notes, item.ticket));
  const isOtherCall = next && next.call_id !== state.transfer?.callId;
  return {
    ...state,
    refusal: next ? "" : state.refusal,
    transfer: isOtherCall ? undefined : state.transfer,
    answered: isNew ? { ticket: call.ticket, at: call.since } : state.answered,
    notes: Object.fromEntries(notes),
  };
}

/** A service may call its ticket "constructor". */
export const notesOf = ({ notes }: State, ticket: string): Notes =>
  (Object.hasOwn(notes, ticket) && notes[ticket]) || { steps: [] };

function note(state: State, ticket: string, change: (notes: Notes) => Partial<Notes>): State {
  const notes = notesOf(state, ticket);
  return { ...state, notes: { ...state.notes, [ticket]: { ...notes, ...change(notes) } } };
}

/** Returns when a call was answered, or else when the item's state began. */
export function startOf({ answered }: State, { ticket, state, since }: Item) {
  const isTalking = answered?.ticket === ticket && state !== "wrap_up" && state !== "offered";
  return isTalking ? answered.at : since;
}
