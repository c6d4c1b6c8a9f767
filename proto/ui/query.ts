// Polling. Components that ask for the same address share one request, the next request starts
// only after the last one has ended, and a hidden tab sends none.
import { useLayoutEffect, useState } from "preact/hooks";
import { target } from "./url";

export const LIVE = 2000;
export const SLOW = 10_000;
export const ONCE = Number.POSITIVE_INFINITY;
/** How long to keep asking for a call that is between two POPs. Each request searches their disks. */
export const FAILOVER_WAIT_MS = 60_000;

/** A failed request; the status is 0 if no response arrived. */
export class Problem extends Error {
  constructor(
    readonly status: number,
    detail: string,
    readonly fix = "",
    readonly reason = "",
  ) {
    super(detail);
  }
}

export const asProblem = (error: unknown) =>
  error instanceof Problem ? error : new Problem(0, String(error));

/** The last good response, and the failure since then, if any. */
export interface Query<T> {
  data?: T;
  error?: Problem;
  updatedAt: number;
  interval: number;
  refresh: () => void;
}

interface Subscriber {
  interval: number;
  notify: () => void;
}

class Poller {
  readonly subscribers = new Set<Subscriber>();
  result: { data?: unknown; error?: Problem; updatedAt: number } = { updatedAt: 0 };
  private inFlight?: AbortController;
  private timer?: ReturnType<typeof setTimeout>;
  private endedAt = 0;

  constructor(private readonly load: (abort: AbortSignal) => Promise<unknown>) {}

  schedule() {
    clearTimeout(this.timer);
    const status = this.result.error?.status ?? 0;
    const isGone = status === 404 && Date.now() - this.result.updatedAt > FAILOVER_WAIT_MS;
    // Asking again would not help, and every denial adds a row to the audit log.
    const isRefused = isGone || [400, 401, 403].includes(status);
    const interval = Math.min(...[...this.subscribers].map((each) => each.interval));
    if (this.inFlight || document.hidden || isRefused || interval === ONCE) return;
    // Slow polls keep to the clock, so that all tabs ask together and share the POPs' answers.
    const due = this.endedAt + interval - (interval > LIVE ? this.endedAt % interval : 0);
    this.timer = setTimeout(() => this.refresh(), due - Date.now());
  }

  stop() {
    clearTimeout(this.timer);
    this.inFlight?.abort();
  }

  async refresh() {
    this.stop();
    const abort = new AbortController();
    this.inFlight = abort;
    const result = await this.load(abort.signal).then(
      (data) => ({ data, updatedAt: Date.now() }),
      (error) => ({ ...this.result, error: asProblem(error) }),
    );
    if (abort.signal.aborted) return;
    this.result = result;
    this.inFlight = undefined;
    this.endedAt = Date.now();
    keepFocus();
    for (const subscriber of this.subscribers) subscriber.notify();
    this.schedule();
  }
}

/** Restores the focus if the coming render moves or removes the element that has it. */
function keepFocus() {
  const focused = document.activeElement as HTMLElement;
  setTimeout(() => {
    if (focused === document.body || document.activeElement !== document.body) return;
    (focused.isConnected ? focused : document.querySelector("main"))?.focus({
      preventScroll: true,
    });
  });
}

const pollers = new Map<string, Poller>();

document.addEventListener("visibilitychange", () => {
  for (const poller of pollers.values()) poller.schedule();
});

/** Fetches at once whatever is polled, to show the effect of an action. */
function refreshAll() {
  for (const poller of pollers.values()) {
    const isPolled = [...poller.subscribers].some((each) => each.interval !== ONCE);
    if (isPolled && !poller.result.error) poller.refresh();
  }
}

/** Fetches at once the responses whose key contains a text. */
export function refreshMatching(text: string) {
  for (const [key, poller] of pollers) if (key.includes(text)) poller.refresh();
}

/** Follows what `load` returns for a key. With an empty key it asks nothing. */
function usePoll<T>(
  key: string,
  load: (abort: AbortSignal) => Promise<T>,
  interval: number,
): Query<T> {
  const [, setVersion] = useState(0);
  useLayoutEffect(() => {
    if (!key) return;
    const known = pollers.get(key);
    const poller = known ?? new Poller(load);
    const subscriber = { interval, notify: () => setVersion((version) => version + 1) };
    pollers.set(key, poller);
    poller.subscribers.add(subscriber);
    if (known) poller.schedule();
    else poller.refresh();
    return () => {
      poller.subscribers.delete(subscriber);
      // Deferred, so that a component which subscribes in the same render keeps the data.
      queueMicrotask(() => {
        if (poller.subscribers.size > 0) return poller.schedule();
        poller.stop();
        pollers.delete(key);
      });
    };
  }, [key, interval]);
  const poller = pollers.get(key);
  const result = { updatedAt: 0, ...poller?.result, interval, refresh: () => poller?.refresh() };
  return result as Query<T>;
}

type Operation = { params: object; body: unknown; response: unknown };
type Exchange = (
  method: string,
  path: string,
  body: unknown,
  abort?: AbortSignal,
) => Promise<unknown>;

/** Returns the functions that call an API, whose operations have keys such as "GET /v1/pops". */
export function createClient<Api extends Record<keyof Api, Operation>>(
  exchange: Exchange,
  defaultInterval: number,
) {
  function request<K extends keyof Api & string>(
    operation: K,
    params: Api[K]["params"],
    body?: Api[K]["body"] | Blob,
    abort?: AbortSignal,
  ): Promise<Api[K]["response"]> {
    const method = operation.slice(0, operation.indexOf(" "));
    return exchange(method, target(operation, params), body, abort);
  }

  /** Follows the response of an operation. With `null` as parameters it asks nothing. */
  function useQuery<K extends keyof Api & string>(
    operation: K,
    params: Api[K]["params"] | null,
    interval = defaultInterval,
    body?: Api[K]["body"],
  ): Query<Api[K]["response"]> {
    const key = params ? target(operation, params) + (JSON.stringify(body) ?? "") : "";
    return usePoll(key, (abort) => request(operation, params ?? {}, body, abort), interval);
  }

  return { request, useQuery };
}

/** Runs one action at a time, and remembers its failure. */
export function useAction() {
  const [state, setState] = useState<{ isBusy?: boolean; error?: Problem }>({});
  const run = async (action: () => Promise<unknown>) => {
    setState({ isBusy: true });
    try {
      await action();
      setState({});
      refreshAll();
    } catch (error) {
      setState({ error: asProblem(error) });
    }
  };
  return { ...state, run };
}

export const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));
