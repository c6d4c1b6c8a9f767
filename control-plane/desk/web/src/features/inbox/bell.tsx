// The bell, and the sounds and desktop notifications of the inbox.

import { useEffect, useRef } from "preact/hooks";
import { Icon, type IconName, url } from "ui";
import { ONCE, useAction } from "ui/query";
import { navigate } from "ui/router";
import {
  refreshOperations,
  request,
  type Schemas,
  useLatestQuery,
  useQuery,
} from "../../platform/api";
import { recently } from "../../platform/format";
import { t } from "../../platform/language";
import { Menu } from "../../platform/menu";
import { queueName } from "../../platform/names";
import { Count } from "../../platform/navigation";
import { Failure, Loaded, setTitle } from "../../platform/page";
import { useAuthorNames } from "../../records/conversations/authors";
import { useInboxChanges, useInboxCounts } from "../../records/conversations/live";
import { customerName, excerptOf, mediumName } from "../../records/conversations/names";
import { chimeOnce } from "../../records/tickets/audio";
import { notifyOnDesktop, wantsNotification } from "../../records/tickets/notifications";
import { currentAgent, liveCallOf } from "../../records/tickets/phone";

type Entry = Schemas["Notification"];

function addressOf({ kind, call_id, conversation_id }: Entry) {
  // A mention in a call asks for help, and Live has the way to join it.
  if (call_id) return kind === "mention" ? "/live" : url`/calls/${call_id}`;
  return url`/${kind === "review" ? "quality" : "conversations"}/${conversation_id ?? ""}`;
}

function describe({ kind, number, author, call_id }: Entry, nameOf: (id: string | null) => string) {
  const subject = number ? `#${number}` : call_id ? t("Call") : t("Conversation");
  const entries: Record<Entry["kind"], [IconName, string]> = {
    mention: call_id
      ? ["phone", t("{0} asks you to join their call.", nameOf(author))]
      : ["at", t("{0} mentioned you in {1}.", nameOf(author), subject)],
    assignment: ["user", t("{0} assigned {1} to you.", nameOf(author), subject)],
    takeover: ["forward", t("{0} took over {1}.", nameOf(author), subject)],
    snooze: ["snooze", t("The snooze of {0} has ended.", subject)],
    overdue: ["alert", t("The reply to {0} is overdue.", subject)],
    undelivered: ["alert", t("A message in {0} was not delivered.", subject)],
    review: ["check", t("{0} reviewed your work: {1}", nameOf(author), subject)],
  };
  return entries[kind];
}

function Entries() {
  const query = useQuery("GET /v1/notifications", {}, ONCE);
  const nameOf = useAuthorNames();
  const action = useAction(() =>
    refreshOperations("GET /v1/notifications", "GET /v1/inbox/counts"),
  );
  const markRead = (ids?: string[]) =>
    action.run(() => request("POST /v1/notifications/read", {}, { ids }));
  const ids = [
    ...new Set(query.data?.items.flatMap((entry) => entry.conversation_id ?? [])),
  ].join();
  const conversations = useLatestQuery("GET /v1/conversations", ids ? { ids } : null, ONCE).data;
  const row = (entry: Entry) => {
    const found = conversations?.items.find(({ id }) => id === entry.conversation_id);
    const [icon, text] = describe(entry, nameOf);
    return (
      <a
        key={entry.id}
        class={entry.is_read ? "" : "unread"}
        href={addressOf(entry)}
        onClick={() => entry.is_read || markRead([entry.id])}
      >
        <Icon name={icon} />
        <div class="grow">
          {text}
          {found && (
            <p class="truncate small secondary">
              <bdi>{customerName(found)}</bdi> ·{" "}
              {/* Under a mention, the customer's words would be taken for the colleague's. */}
              <bdi>
                {entry.kind === "mention" ? mediumName(found) : excerptOf(found, "question")}
              </bdi>
            </p>
          )}
        </div>
        <time class="small muted">{recently(entry.at)}</time>
      </a>
    );
  };
  return (
    <Loaded query={query}>
      {({ items, unread }) => (
        <>
          {items.length === 0 && (
            <p>{t("Mentions, assignments and missed deadlines appear here.")}</p>
          )}
          {unread > 0 && (
            <>
              <button type="button" class="stays" onClick={() => markRead()}>
                <Icon name="check" />
                {t("Mark all as read")}
              </button>
              <hr />
            </>
          )}
          <Failure error={action.error} />
          {items.map(row)}
        </>
      )}
    </Loaded>
  );
}

function sound() {
  if (!liveCallOf(currentAgent())) chimeOnce();
}

function notify(href: string, title: string, body = "") {
  notifyOnDesktop(title, { body, tag: href }, () => navigate(href));
}

async function announceMessage(id: string) {
  sound();
  if (!wantsNotification()) return;
  const found = (await request("GET /v1/conversations", { ids: id }).catch(() => {}))?.items[0];
  notify(
    url`/conversations/${id}`,
    t("New message"),
    found && `#${found.number ?? ""} · ${mediumName(found)} · ${queueName(found.queue)}`,
  );
}

/** Announces the newest entry whenever the number of unread ones rises. */
function useAnnouncements(unread: number | undefined) {
  const nameOf = useAuthorNames();
  const before = useRef(unread);
  useEffect(() => {
    const hasRisen = before.current !== undefined && (unread ?? 0) > before.current;
    before.current = unread;
    if (hasRisen) sound();
    if (!hasRisen || !wantsNotification()) return;
    request("GET /v1/notifications", {}).then(
      ({ items: [entry] }) => entry && notify(addressOf(entry), describe(entry, nameOf)[1]),
      () => {},
    );
  }, [unread]);
}

/** It is on every page, so it also keeps the counts, the title and the sounds up to date. */
export function Bell() {
  const counts = useInboxCounts().data;
  const unread = counts ? counts.mine_unread + counts.mentions : 0;
  useInboxChanges(announceMessage);
  useAnnouncements(counts?.notifications);
  useEffect(() => {
    setTitle({ unread });
    return () => setTitle({ unread: 0 });
  }, [unread]);
  const button = (
    <>
      <Icon name="bell" />
      <span class="hidden">{t("Notifications")}</span>
      <Count unread={counts?.notifications} />
    </>
  );
  return (
    <Menu class="bell" kind="button quiet square" place="start" button={button}>
      <Entries />
    </Menu>
  );
}
