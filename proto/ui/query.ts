// Polling. Components that ask for the same address share one request, the next request starts
// only after the last one has ended, and a hidden tab sends none.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { target } from "./url";

export const LIVE = 2000;
export const SLOW = 10_000;
export const ONCE = Number.POSITIVE_INFINITY;
/** How long to keep asking for a call that is between two POPs. Each request searches their disks. */
export const FAILOVER_WAIT_MS = 60_000;
/** How long a request may run before a refresh that waits for it replaces it. */
const STALL_MS = 5000;

let clockOffsetMs = 0;

/** Gives this page's slow polls their own times, for a server that has many pages open. */
export function staggerPolls() {
  clockOffsetMs = Math.random() * 60_000;
}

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

export const isOutage = (error: unknown) =>
  error instanceof Problem && (error.status === 0 || error.status >= 500);

/** The last good response, and the failure since then, if any. */
export interface Query<T> {
  data?: T;
  error?: Problem;
  updatedAt: number;
  interval: number;
  /** Resolves once a request that began after this call has ended. */
  refresh: () => Promise<void>;
}

/** What a query asks for. */
export interface Source {
  operation: string;
  params: () => object | null;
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
  private startedAt = 0;
  private endedAt = 0;
  /** The refreshes that wait for the request in flight, and then share one more. */
  private repeat?: { ended: Promise<void>; resolve: (request?: Promise<void>) => void };
  private stallMs = STALL_MS;

  constructor(
    readonly source: Source,
    private readonly load: (abort: AbortSignal) => Promise<unknown>,
  ) {}

  schedule() {
    if (this.inFlight) return;
    clearTimeout(this.timer);
    const status = this.result.error?.status ?? 0;
    const isGone = status === 404 && Date.now() - this.result.updatedAt > FAILOVER_WAIT_MS;
    // Asking again would not help, and every denial adds a row to the audit log.
    const isRefused = isGone || [400, 401, 403].includes(status);
    const interval = Math.min(...[...this.subscribers].map((each) => each.interval));
    if (document.hidden || isRefused || interval === ONCE) return;
    // Slow polls keep to the clock, so that all tabs ask together and share the POPs' answers.
    const elapsed = interval > LIVE ? (this.endedAt + clockOffsetMs) % interval : 0;
    const due = this.endedAt + interval - elapsed;
    this.timer = setTimeout(() => this.refresh(), due - Date.now());
  }

  stop() {
    clearTimeout(this.timer);
    this.inFlight?.abort();
    this.repeat?.resolve();
    this.inFlight = undefined;
    this.repeat = undefined;
  }

  /** Lets the request in flight finish, or frequent changes would abort every one on a slow link. */
  refresh(): Promise<void> {
    if (!this.inFlight) return this.fetch();
    if (!this.repeat) {
      let resolve = () => {};
      const ended = new Promise<void>((end) => (resolve = end));
      this.repeat = { ended, resolve };
      this.timer = setTimeout(() => this.replace(), this.startedAt + this.stallMs - Date.now());
    }
    return this.repeat.ended;
  }

  private replace() {
    // The limit grows, so that an answer which always takes longer arrives in the end.
    this.stallMs *= 2;
    this.inFlight?.abort();
    this.repeat?.resolve(this.fetch());
  }

  private async fetch() {
    clearTimeout(this.timer);
    const abort = new AbortController();
    this.inFlight = abort;
    this.repeat = undefined;
    this.startedAt = Date.now();
    const result = await this.load(abort.signal).then(
      // An answer that a refresh has overtaken may be older than the write which caused that.
      (data) => ({ data, updatedAt: this.repeat ? this.startedAt : Date.now() }),
      (error) => ({ ...this.result, error: asProblem(error) }),
    );
    if (abort.signal.aborted) return;
    this.result = result;
    this.inFlight = undefined;
    this.endedAt = Date.now();
    this.stallMs = Math.max(STALL_MS, 2 * (this.endedAt - this.startedAt));
    keepFocus();
    for (const subscriber of this.subscribers) subscriber.notify();
    this.continue();
  }

  private continue() {
    if (this.repeat) this.repeat.resolve(this.fetch());
    else this.schedule();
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
let latestQueries = 0;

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

/** Fetches at once the responses that a change concerns. */
export function refreshWhere(isConcerned: (source: Source, error?: Problem) => boolean) {
  for (const poller of pollers.values())
    if (isConcerned(poller.source, poller.result.error)) poller.refresh();
}

/** Follows what `load` returns for a key. With an empty key it asks nothing. */
function usePoll<T>(
  key: string,
  source: Source,
  load: (abort: AbortSignal) => Promise<T>,
  interval: number,
): Query<T> {
  const [, setVersion] = useState(0);
  useLayoutEffect(() => {
    if (!key) return;
    const known = pollers.get(key);
    const poller = known ?? new Poller(source, load);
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
  const refresh = async () => pollers.get(key)?.refresh();
  return { updatedAt: 0, ...pollers.get(key)?.result, interval, refresh } as Query<T>;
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
    const load = (abort: AbortSignal) => request(operation, params ?? {}, body, abort);
    return usePoll(key, { operation, params: () => params }, load, interval);
  }

  /**
   * Like `useQuery`, for parameters that may change faster than the answers arrive. A change is a
   * refresh, so the last answer stays until the next. Each component has its own requests.
   */
  function useLatestQuery<K extends keyof Api & string>(
    operation: K,
    params: Api[K]["params"] | null,
    interval = defaultInterval,
  ): Query<Api[K]["response"]> {
    const [id] = useState(() => ++latestQueries);
    const key = params ? `${operation} #${id}` : "";
    const latest = useRef(params);
    useLayoutEffect(() => {
      latest.current = params;
      // Before the first request there is no poller yet.
      pollers.get(key)?.refresh();
    }, [params && target(operation, params)]);
    const load = (abort: AbortSignal) => request(operation, latest.current ?? {}, undefined, abort);
    return usePoll(key, { operation, params: () => latest.current }, load, interval);
  }

  return { request, useQuery, useLatestQuery };
}

/** Runs one action at a time, remembers its failure, and calls `refresh` after its success. */
export function useAction(refresh: () => void = refreshAll) {
  const [state, setState] = useState<{ isBusy?: boolean; error?: Problem }>({});
  const run = async (action: () => Promise<unknown>) => {
    setState({ isBusy: true });
    try {
      await action();
      setState({});
      refresh();
    } catch (error) {
      setState({ error: asProblem(error) });
    }
  };
  return { ...state, run };
}

export const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));
