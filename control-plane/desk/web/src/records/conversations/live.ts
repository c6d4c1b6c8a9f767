// What the inbox reads and sends on which change. tests/src/bench/desk/pages.rs does the same.
//
// A message in the conversation in view reads only its transcript again. Its row and the counts
// follow from that.
import { useEffect, useLayoutEffect, useMemo, useState } from "preact/hooks";
import { Store, useStore } from "ui";
import { refreshWhere } from "ui/query";
import {
  can,
  me,
  onUserChange,
  refreshOperations,
  request,
  type Schemas,
  useQuery,
} from "../../platform/api";
import { shows } from "../../platform/changes";
import { startOfDay } from "../../platform/format";
import { Pacer } from "../../platform/pacer";
import { useChanges, useSlowChanges } from "../../platform/stream";

type Conversation = Schemas["ConversationView"];
type Activity = "viewing" | "reply" | "note";

export const INBOX_INTERVAL = 30_000;
const ACTIVITY_LIFETIME_MS = 10_000;
const VIEWING_INTERVAL_MS = 8000;
const TYPING_INTERVAL_MS = 4000;
const VIEWED_MAX = 200;
const OWN_VIEWS = ["mine", "snoozed", "mentions"];

// They are read again after the stream has been interrupted.
shows("GET /v1/inbox");
shows("GET /v1/inbox/counts");

/** Each conversation as the user last saw it. */
const viewed = new Store(new Map<string, Conversation>());
/** For each conversation, the `received` that the user has seen or heard of. */
let announced: Map<string, number> | undefined;
let inView: string | undefined;
let announce: (id: string) => void = () => {};
onUserChange(() => {
  viewed.set(new Map());
  announced = undefined;
});

const isSeen = (id: string, received: number) => received <= (viewed.value.get(id)?.received ?? 0);

const ownPacer = new Pacer(10, 1500);
const teamPacer = new Pacer(10, 10_000);

const refreshOwn = () =>
  ownPacer.run(() =>
    refreshOperations("GET /v1/inbox", "GET /v1/inbox/counts", "GET /v1/notifications"),
  );

const refreshTeam = () =>
  teamPacer.run(() =>
    refreshWhere(({ operation, params }) => {
      const isShared = !OWN_VIEWS.includes((params() as { view?: string } | null)?.view ?? "");
      return operation === "GET /v1/inbox/counts" || (operation === "GET /v1/inbox" && isShared);
    }),
  );

/** Only a conversation's owner gets a signal for its messages, so these views follow all changes. */
export function useColleaguesChanges(view: string, refresh: () => void) {
  const pacer = useMemo(() => new Pacer(5, 3000), []);
  const kinds = view === "all" || view === "mentions" ? ["conversation"] : [];
  useChanges([], () => pacer.run(refresh), kinds);
}

export function useInboxCounts() {
  useStore(me);
  useStore(viewed);
  const params = can("contacts") ? { day_start: startOfDay(Date.now()) } : null;
  const query = useQuery("GET /v1/inbox/counts", params, INBOX_INTERVAL);
  if (!query.data) return query;
  const unread = query.data.unread.filter((it) => !isSeen(it.conversation_id, it.received));
  const mine_unread = query.data.mine_unread - query.data.unread.length + unread.length;
  return { ...query, data: { ...query.data, unread, mine_unread } };
}

/** Keeps the lists and counts current, and reports new messages that the user does not see. */
export function useInboxChanges(onMessage: (conversationId: string) => void) {
  const user = useStore(me)?.user?.id;
  const { data, updatedAt } = useInboxCounts();
  announce = onMessage;
  useChanges(
    user ? [user] : [],
    ({ kind, id }) => {
      if (kind === "views") refreshTeam();
      else if (kind === "notification") refreshOwn();
      else if (kind === "inbox" && id !== `${user}.${inView}`) refreshOwn();
    },
    ["views"],
  );
  useLayoutEffect(() => {
    if (!data) return;
    const isNew = (id: string, received: number) =>
      announced && id !== inView && received > (announced.get(id) ?? 0);
    const news = data.unread.filter((it) => isNew(it.conversation_id, it.received));
    announced ??= new Map();
    for (const it of data.unread) announced.set(it.conversation_id, it.received);
    for (const it of news) announce(it.conversation_id);
  }, [updatedAt]);
}

/** Returns a function that brings a row up to what the user has seen of its conversation. */
export function useCurrentRows() {
  const all = useStore(viewed);
  return (row: Schemas["InboxRow"]): Schemas["InboxRow"] => {
    const seen = all.get(row.conversation.id);
    if (!seen) return row;
    const conversation = seen.updated_at > row.conversation.updated_at ? seen : row.conversation;
    const unread = Math.max(0, Math.min(row.unread, conversation.received - seen.received));
    return { ...row, conversation, unread };
  };
}

function useIsVisible() {
  const [isVisible, setIsVisible] = useState(!document.hidden);
  useEffect(() => {
    const update = () => setIsVisible(!document.hidden);
    document.addEventListener("visibilitychange", update);
    return () => document.removeEventListener("visibilitychange", update);
  }, []);
  return isVisible;
}

function useReading(conversation: Conversation | undefined) {
  const { id, received = 0, status, agent, priority, labels } = conversation ?? {};
  const marks = useMemo(() => new Pacer(3, 10_000), [id]);
  useLayoutEffect(() => {
    inView = id;
    addEventListener("pagehide", flush);
    function flush() {
      marks.flush();
    }
    return () => {
      inView = undefined;
      removeEventListener("pagehide", flush);
      flush();
    };
  }, [id]);
  const mark = () => {
    // The next mark makes up for one that fails.
    if (id) request("PUT /v1/conversations/{id}/read", { id }, { received }).catch(() => {});
  };
  useLayoutEffect(() => marks.run(mark), [id, received]);
  const summary = JSON.stringify([status, agent, priority, labels]);
  useLayoutEffect(() => {
    if (!conversation) return;
    const before = viewed.value.get(conversation.id);
    const others = [...viewed.value].filter(([other]) => other !== id).slice(-VIEWED_MAX);
    viewed.set(new Map([...others, [conversation.id, conversation]]));
    if (!before) return;
    const isOwn = agent === me.value?.user?.id;
    if (received > before.received && isOwn && !document.hasFocus()) announce(conversation.id);
    const earlier = JSON.stringify([before.status, before.agent, before.priority, before.labels]);
    if (earlier !== summary) refreshOwn();
  }, [id, received, summary, conversation?.updated_at]);
}

function useActivity(conversation: Conversation | undefined) {
  const id = conversation?.id;
  /** When each `WHO.ACTIVITY` expires. */
  const expiries = useMemo(() => new Map<string, number>(), [id]);
  const sentAt = useMemo(() => new Map<Activity, number>(), [id]);
  const [, setVersion] = useState(0);
  const render = () => setVersion((version) => version + 1);
  const send = (activity: Activity, pauseMs: number) => {
    if (!id || !can("conversations") || Date.now() < (sentAt.get(activity) ?? 0) + pauseMs) return;
    sentAt.set(activity, Date.now());
    request("POST /v1/conversations/{id}/activity", { id }, { activity }).catch(() => {});
  };
  useEffect(() => {
    send("viewing", 0);
    const timer = setInterval(() => send("viewing", 0), VIEWING_INTERVAL_MS);
    return () => clearInterval(timer);
  }, [id]);
  useChanges(id ? [id] : [], (change) => {
    const [, who, activity] = change.id.split(".");
    if (change.kind !== "activity" || who === me.value?.user?.id) return;
    const key = `${who}.${activity}`;
    // A colleague who has just opened it would otherwise wait for the next announcement.
    if (activity === "viewing" && (expiries.get(key) ?? 0) < Date.now()) send("viewing", 500);
    expiries.set(key, Date.now() + ACTIVITY_LIFETIME_MS);
    setTimeout(render, ACTIVITY_LIFETIME_MS + 50);
    render();
  });
  // Whoever was typing has probably sent it. One who goes on is announced again.
  useMemo(() => {
    for (const key of expiries.keys()) if (!key.endsWith(".viewing")) expiries.delete(key);
    sentAt.delete("reply");
    sentAt.delete("note");
  }, [conversation?.updated_at]);
  const others = new Map<string, Activity>();
  for (const [key, expiry] of [...expiries].sort(([, a], [, b]) => a - b)) {
    const [who, activity] = key.split(".") as [string, Activity];
    if (expiry > Date.now() && (activity !== "viewing" || !others.has(who)))
      others.set(who, activity);
  }
  return {
    others: [...others].map(([who, activity]) => ({ who, activity })),
    typed: (kind: "reply" | "note") => send(kind, TYPING_INTERVAL_MS),
  };
}

/** Marks the open conversation as read, and exchanges with colleagues who views it and who types. */
export function useViewing(conversation: Conversation | undefined) {
  const visible = useIsVisible() ? conversation : undefined;
  // Each message changes the contact's timeline too.
  useSlowChanges(conversation?.contact_id);
  useReading(visible);
  return useActivity(visible);
}
