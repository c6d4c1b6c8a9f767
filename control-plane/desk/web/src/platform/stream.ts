// The stream of changes. It names what this page shows, and is opened anew when the page shows more.
import { useLayoutEffect, useRef } from "preact/hooks";
import { Store } from "ui";
import { isOutage, refreshWhere, SLOW, type Source, sleep } from "ui/query";
import { replaceDeadConnections, Watchdog } from "ui/reconnect";
import { can, me, refreshRecord, request } from "./api";
import {
  type Change,
  listeners,
  noteRequest,
  requestListeners,
  showsRecords,
  type Topics,
  topicsOf,
} from "./changes";
import { Pacer } from "./pacer";

const IDS_MAX = 100;
/** The queries of a new page begin one after another. desk repeats the changes of the last seconds. */
const SETTLE_MS = 100;
const RETRY_MS = 1000;

/** The digest of the mesh's sockets. Its listeners run at every heartbeat. */
export const hostsDigest = new Store("");

/** Calls `handle` whenever one of the records changes, and for each change of the kinds. */
export function useChanges(ids: string[], handle: (change: Change) => void, kinds: string[] = []) {
  const latest = useRef(handle);
  latest.current = handle;
  useLayoutEffect(() => {
    const listener = { ids, kinds, handle: (change: Change) => latest.current(change) };
    listeners.add(listener);
    noteRequest();
    return () => void listeners.delete(listener);
  }, [ids.join(), kinds.join()]);
}

const pacers = new Map<string, Pacer>();

/** Reads a record again only now and then while it keeps changing. */
export function useSlowChanges(id: string | undefined) {
  useLayoutEffect(() => {
    if (!id) return;
    pacers.set(id, new Pacer(3, 30_000));
    return () => {
      pacers.get(id)?.flush();
      pacers.delete(id);
    };
  }, [id]);
}

/** Brings the user's rights, skills and capacities up to date. */
async function refreshUser() {
  const latest = await request("GET /v1/me", {}).catch(() => {});
  const known = me.value?.user;
  if (known && latest?.user?.id === known.id && latest.user.version > known.version) me.set(latest);
}

function handleChange(change: Change) {
  if (change.kind === "user" && change.id === me.value?.user?.id) refreshUser();
  const pacer = pacers.get(change.id);
  if (pacer) pacer.run(() => refreshRecord(change));
  else refreshRecord(change);
}

function catchUp() {
  refreshWhere((source, error) => showsRecords(source) || isOutage(error));
  refreshUser();
}

function shownTopics(): Topics {
  const sources: Source[] = [];
  refreshWhere((source) => !sources.push(source));
  const { ids, kinds } = topicsOf(sources);
  return { ids: ids.slice(0, IDS_MAX), kinds };
}

function open({ ids, kinds }: Topics) {
  const source = new EventSource(
    `/v1/changes?${new URLSearchParams({ ids: `${ids}`, kinds: `${kinds}` })}`,
  );
  source.addEventListener("change", ({ data }) => handleChange(JSON.parse(data)));
  return source;
}

/**
 * Reads again what desk reports as changed. Browsers have few connections, so only one hidden tab
 * keeps a stream, with the user's own signals for sounds and notifications.
 */
export function followChanges() {
  let stream: { source: EventSource; topics: Topics } | undefined;
  let hasMissed = false;
  let hasLock = false;
  let lock: AbortController | undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;
  let isReconnecting = false;
  /** Streams that have ended since the last heartbeat. */
  let failures = 0;

  const reconnect = async (mustProbe: boolean) => {
    stream?.source.close();
    watchdog.stop();
    hasMissed = isReconnecting = true;
    await (mustProbe
      ? replaceDeadConnections("same-origin")
      : sleep(RETRY_MS * (1 + Math.random())));
    isReconnecting = false;
    update();
  };
  const watchdog = new Watchdog(() => reconnect(true));
  const handleHeartbeat = ({ data }: MessageEvent) => {
    failures = 0;
    watchdog.handleHeartbeat();
    hostsDigest.set(JSON.parse(data).hosts);
  };
  const handleError = () => {
    // desk ends every stream after some minutes, so only the second failure means an outage.
    reconnect(++failures === 2);
    // A stream does not say whether the session has ended.
    if (failures > 1) refreshUser();
  };
  const wantedTopics = () => {
    const user = me.value?.user?.id;
    if (!can("contacts") || me.value?.needs_totp) return undefined;
    if (!document.hidden) return shownTopics();
    return hasLock && user ? { ids: [user], kinds: [] } : undefined;
  };
  const update = () => {
    timer = undefined;
    if (isReconnecting) return;
    const topics = wantedTopics();
    if (topics) watchdog.start();
    else watchdog.stop();
    const has = (key: keyof Topics) =>
      topics?.[key].every((it) => stream?.topics[key].includes(it));
    const isOpen = stream && stream.source.readyState !== EventSource.CLOSED;
    if (isOpen && has("ids") && has("kinds")) return;
    stream?.source.close();
    stream = topics && { source: open(topics), topics };
    stream?.source.addEventListener("error", handleError);
    stream?.source.addEventListener("heartbeat", handleHeartbeat);
    stream?.source.addEventListener("open", () => {
      if (hasMissed) catchUp();
      hasMissed = document.hidden;
    });
  };
  const handleVisibility = () => {
    lock?.abort();
    hasLock = false;
    stream?.source.close();
    if (document.hidden) {
      hasMissed = true;
      lock = new AbortController();
      const { signal } = lock;
      const hold = () => {
        hasLock = true;
        update();
        return new Promise((release) => signal.addEventListener("abort", release));
      };
      // Only pages from HTTPS or localhost have locks.
      navigator.locks?.request("changes", { signal }, hold).catch(() => {});
    }
    update();
  };
  requestListeners.add(() => (timer ??= setTimeout(update, SETTLE_MS)));
  me.listeners.add(noteRequest);
  document.addEventListener("visibilitychange", handleVisibility);
  // A reload would wait on a dead connection, which no script can abort. So the probes take the idle ones first.
  addEventListener("beforeunload", () => void replaceDeadConnections("same-origin"));
  setInterval(update, SLOW);
  handleVisibility();
}
