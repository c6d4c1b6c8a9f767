// What the agent's tab knows besides the router's last message.
import type { Item, WaitingTicket } from "voxmesh";

export interface State {
  waiting: WaitingTicket[];
  /** Why the last command or call failed. */
  refusal: string;
  /** Unlike a refusal, it stays when the next call is offered. */
  emergencyFailure?: string;
  /** When the last direct call began. */
  answered?: { id: string; at: number };
  /** The extension of the number that was called last, which is dialled by DTMF. */
  extension?: { number: string; digits: string };
  /** The last transfer to a number, whose result the router does not report. */
  transfer?: Transfer;
  /** Those of the agent's items. */
  tickets: string[];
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

export type Action =
  | { type: "items"; items: Item[] }
  | { type: "direct call"; id: string; now: number }
  | { type: "waiting"; tickets: WaitingTicket[] }
  | { type: "refusal"; message: string }
  | { type: "emergency failure"; message?: string }
  | { type: "extension"; extension?: State["extension"] }
  | { type: "transfer"; transfer?: Transfer };

export const INITIAL: State = { waiting: [], refusal: "", tickets: [] };

export const isCall = ({ channel }: { channel: string }) => channel === "voice";

export function reduce(state: State, action: Action): State {
  switch (action.type) {
    case "items":
      return followItems(state, action.items);
    case "direct call":
      if (state.answered?.id === action.id) return state;
      return { ...state, answered: { id: action.id, at: action.now } };
    case "waiting":
      return { ...state, waiting: action.tickets };
    case "refusal":
      return { ...state, refusal: action.message };
    case "emergency failure":
      return { ...state, emergencyFailure: action.message };
    case "extension":
      return { ...state, extension: action.extension };
    case "transfer":
      return { ...state, transfer: action.transfer };
  }
}

function followItems(state: State, items: Item[]): State {
  const next = items.find((item) => isCall(item) && !state.tickets.includes(item.ticket));
  const isOtherCall = next && next.call_id !== state.transfer?.callId;
  return {
    ...state,
    refusal: next ? "" : state.refusal,
    transfer: isOtherCall ? undefined : state.transfer,
    tickets: items.map(({ ticket }) => ticket),
  };
}
