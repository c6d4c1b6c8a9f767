// Notices a server that has gone without closing its connections, and gets the browser to open new ones.
import { abortRequests } from "./fetch";

/** desk sends a heartbeat every 5 s. */
const MISS_MS = 5500;
/** Browsers keep this many HTTP/1.1 connections to a server, and reuse them without a check. */
const POOL_SIZE = 6;
const PROBE_TIMEOUT_MS = 2000;
/** Firefox takes 5 s to try a name's next address. */
const PROBE_TIMEOUT_MAX_MS = 8000;
const PROBE_PAUSE_MS = 1000;

/** Aborts all requests after two missed heartbeats. */
export class Watchdog {
  #timer: ReturnType<typeof setTimeout> | undefined;
  /** A proxy that buffers responses lets no heartbeat through, and its requests must not be aborted. */
  #hasHadHeartbeat = false;

  constructor(private readonly onSilence?: () => void) {}

  handleHeartbeat() {
    this.#hasHadHeartbeat = true;
    this.stop();
    this.start();
  }

  /** Keeps the deadline if there is one. */
  start() {
    if (!this.#hasHadHeartbeat) return;
    // With a timer for each miss, a computer's sleep or a frozen tab counts as only one.
    this.#timer ??= setTimeout(() => {
      this.#timer = setTimeout(() => {
        this.stop();
        abortRequests();
        this.onSilence?.();
      }, MISS_MS);
    }, MISS_MS);
  }

  stop() {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }
}

async function probeUntilAnswered(credentials: RequestCredentials) {
  for (let round = 1; ; round++) {
    const signal = AbortSignal.timeout(Math.min(round * PROBE_TIMEOUT_MS, PROBE_TIMEOUT_MAX_MS));
    // The file needs no database. Browsers may send requests for one URL one after another.
    const probe = () =>
      fetch(`/widget.js?${Math.random()}`, {
        method: "HEAD",
        cache: "no-store",
        credentials,
        signal,
      });
    const results = await Promise.allSettled(Array.from({ length: POOL_SIZE }, probe));
    if (results.every(({ status }) => status === "fulfilled")) return;
    if (!signal.aborted)
      await new Promise((resolve) => setTimeout(resolve, PROBE_PAUSE_MS * (1 + Math.random())));
  }
}

let probing: Promise<void> | undefined;

/** Resolves once every connection of the pool responds. Requests without credentials have their own pool. */
export const replaceDeadConnections = (credentials: RequestCredentials) =>
  (probing ??= probeUntilAnswered(credentials).finally(() => (probing = undefined)));
