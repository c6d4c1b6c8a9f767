// Keeps offers away from a phone that cannot take them, and lets them return afterwards.
import type { Agent } from "voxmesh";

/** The router does not know of a direct call, and would find the phone unreachable. */
const DIRECT_CALL = "direct_call";
/** voxmesh.js sets this one. */
const NO_MICROPHONE = "no_microphone";

/** Only the browser that saw the cause ends the pause, or two browsers would undo each other. */
const CAUSE_KEY = "pause";
/** The status and reason that follow the pause. */
const RESUME_KEY = "after-pause";

/** Leaves the status as it is when the cause of the pause ends. */
export const forgetPause = (storage: Storage) => storage.removeItem(CAUSE_KEY);

/** Returns a function to call after each change of the agent. */
export function followAvailability(
  agent: Pick<Agent, "phone" | "state" | "setStatus">,
  storage: Storage,
) {
  let isSending = false;
  const send = ([status, reason]: Parameters<Agent["setStatus"]>) => {
    isSending = true;
    agent
      .setStatus(status, reason ?? undefined)
      .then(() => reason !== DIRECT_CALL && forgetPause(storage))
      .catch(() => {})
      .finally(() => (isSending = false));
  };
  return () => {
    const { phone, state } = agent;
    if (!phone || !state || isSending) return;
    const { call } = phone;
    const cause = storage.getItem(CAUSE_KEY);
    const isAvailable = state.status === "available";
    const isPaused = cause !== null && state.status === "away" && state.reason === cause;
    if (phone.error?.code === NO_MICROPHONE) {
      if (!isPaused) storage.setItem(CAUSE_KEY, NO_MICROPHONE);
    } else if (call && !call.ticket && call.state !== "ringing" && call.state !== "ended") {
      if (state.reason === DIRECT_CALL) return;
      // Also from any other status, so that supervisors see the call.
      const before = isPaused ? ["available"] : [state.status, state.reason];
      storage.setItem(CAUSE_KEY, DIRECT_CALL);
      storage.setItem(RESUME_KEY, JSON.stringify(before));
      send(["away", DIRECT_CALL]);
    } else if (phone.state === "ready") {
      const after = cause === DIRECT_CALL && storage.getItem(RESUME_KEY);
      if (isPaused) send(after ? JSON.parse(after) : ["available"]);
      else if (!isAvailable) forgetPause(storage);
    }
  };
}
