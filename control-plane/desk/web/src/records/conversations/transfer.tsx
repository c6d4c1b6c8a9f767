// A chat that a colleague has passed on is the user's at once, so it has a banner in place of an offer.
import { Button, Icon, url } from "ui";
import { ONCE, useAction } from "ui/query";
import { navigate } from "ui/router";
import { refreshOperations, request, useQuery } from "../../platform/api";
import { t } from "../../platform/language";
import { useAuthorNames } from "./authors";
import { useInboxCounts } from "./live";
import { customerName, excerptOf, iconOf } from "./names";

/** Shows the newest one whose notification is unread. The bell plays the sound. */
export function TransferBanner() {
  const hasUnread = useInboxCounts().data?.notifications;
  const notifications = useQuery("GET /v1/notifications", hasUnread ? {} : null, ONCE).data?.items;
  const entries = notifications?.filter((it) => it.kind === "assignment" && !it.is_read) ?? [];
  const ids = entries.map((entry) => entry.conversation_id).join();
  const found = useQuery("GET /v1/conversations", hasUnread && ids ? { ids } : null, ONCE);
  const chats = found.data?.items.filter((each) => each.transferred_by) ?? [];
  const nameOf = useAuthorNames();
  const action = useAction(() =>
    refreshOperations("GET /v1/notifications", "GET /v1/inbox/counts"),
  );
  const [chat] = chats;
  if (!chat || !hasUnread || !ids) return null;
  const dismiss = (dismissed: typeof chats) => {
    const own = entries.filter((it) => dismissed.some(({ id }) => id === it.conversation_id));
    action.run(() => request("POST /v1/notifications/read", {}, { ids: own.map(({ id }) => id) }));
  };
  const open = () => {
    dismiss([chat]);
    navigate(url`/conversations/${chat.id}`);
  };
  return (
    <section class="banner busy transfer" aria-label={t("Transfer")}>
      <span class="avatar">
        <Icon name={iconOf(chat.medium)} />
      </span>
      <p class="truncate" role="alert">
        <b>{t("{0} transferred {1} to you", nameOf(chat.transferred_by), customerName(chat))}</b>
      </p>
      <bdi class="truncate secondary details-of-offer">{excerptOf(chat, "preview")}</bdi>
      <div class="row push">
        <Button kind="large" onClick={() => dismiss(chats)}>
          {t("Close")}
        </Button>
        <Button kind="large primary" onClick={open}>
          {t("Open the conversation")}
        </Button>
      </div>
    </section>
  );
}
