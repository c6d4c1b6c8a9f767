// Whether calls will ring, and why not.
import type { Agent } from "voxmesh";
import { isCall, isWrappingUp } from "./items";

export type CallObstacle =
  | "no_capacity"
  | "no_microphone"
  | "not_connected"
  | "connecting"
  | "status"
  | "missed"
  | "call"
  | "wrap_up"
  | "offer"
  | "chat"
  | "email"
  | "no_queue"
  | "closed"
  | "paused"
  | "busy";

type View = Pick<Agent, "phone" | "state" | "error" | "isConnected">;

/** Returns the first cause that keeps calls from ringing. */
export function callObstacleOf(agent: View | undefined, takesCalls: boolean): CallObstacle | null {
  if (!takesCalls) return "no_capacity";
  const { phone, state } = agent ?? {};
  const { error = agent?.error, call } = phone?.otherTab ?? phone ?? {};
  if (error) return error.code === "no_microphone" ? "no_microphone" : "not_connected";
  if (!agent?.isConnected || !state || !(phone?.otherTab || phone?.state === "ready"))
    return "connecting";
  const item = state.items.find(isCall);
  if (call && call.state !== "ended") return "call";
  if (item) return isWrappingUp(item) ? "wrap_up" : "call";
  if (state.status !== "available")
    return state.reason === "missed" || state.reason === "no_phone" ? "missed" : "status";
  const found = state.obstacles?.voice;
  if (!found) return null;
  const cause = typeof found === "string" ? found : found.blocked_by;
  const blocking = state.items.filter(({ channel }) => channel === cause);
  if (blocking.length > 0 && blocking.every((it) => it.state === "offered")) return "offer";
  const known = ["chat", "email", "no_queue", "closed", "paused"] as const;
  return known.find((name) => name === cause) ?? "busy";
}

/** An agent who is at capacity gets the next chat as soon as one ends. */
export function takesChats({ state, error, isConnected }: View) {
  const obstacle = state?.obstacles?.chat ?? "full";
  return isConnected && !error && state?.status === "available" && obstacle === "full";
}
