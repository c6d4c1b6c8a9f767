// One clock for all timeouts. It ticks in a worker, because browsers slow down the timers of a
// hidden tab to one a minute.

const TICK_MS = 100;
/** The most that one tick counts, so that a page that stood still does not blame its peers. */
const ELAPSED_MAX_MS = 500;

type Listener = (elapsedMs: number) => void;

const listeners = new Set<Listener>();
let stopTimers: (() => void) | undefined;

export function tick(elapsedMs: number): void {
  for (const listener of [...listeners]) if (listeners.has(listener)) listener(elapsedMs);
}

function startTimers(): () => void {
  let last = performance.now();
  const fire = () => {
    const elapsedMs = performance.now() - last;
    last += elapsedMs;
    tick(Math.min(elapsedMs, ELAPSED_MAX_MS));
  };
  // The page's own timer serves where a content security policy forbids the worker.
  const timer = setInterval(fire, TICK_MS);
  let worker: Worker | undefined;
  try {
    const source = `setInterval(() => postMessage(0), ${TICK_MS})`;
    worker = new Worker(URL.createObjectURL(new Blob([source], { type: "text/javascript" })));
    worker.onmessage = () => {
      clearInterval(timer);
      fire();
    };
  } catch {}
  return () => {
    clearInterval(timer);
    worker?.terminate();
  };
}

/** Calls `listener` about ten times a second until `signal` aborts. */
export function everyTick(signal: AbortSignal, listener: Listener): void {
  if (signal.aborted) return;
  listeners.add(listener);
  stopTimers ??= startTimers();
  signal.addEventListener("abort", () => {
    listeners.delete(listener);
    if (listeners.size > 0) return;
    stopTimers?.();
    stopTimers = undefined;
  });
}
