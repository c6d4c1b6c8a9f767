// Resolving a conversation opens the next one of the list. A notice leads back.
import { useEffect, useLayoutEffect } from "preact/hooks";
import { Button, Icon, Store, useStore } from "ui";
import { address, navigate } from "ui/router";
import { onUserChange } from "../../platform/api";
import { t } from "../../platform/language";
import { type Conversation, customerName } from "../../records/conversations/names";
import { conversationAddress, isInboxPath, listAddress, listAt } from "./views";

const NOTICE_MS = 15_000;

/** The conversations of each page of the list, as they are shown. */
const pages = new Map<string, Conversation[]>();
const resolved = new Store<Conversation | undefined>(undefined);
onUserChange(() => resolved.set(undefined));

export function useListed(cursor: string, conversations: Conversation[]) {
  useLayoutEffect(() => void pages.set(cursor, conversations));
  useLayoutEffect(() => () => void pages.delete(cursor), [cursor]);
}

export const listed = () => [...pages.values()].flat();

/** Prefers a customer who waits for a reply, because an answered row has moved to the list's end. */
function findNext(id: string) {
  const all = listed();
  const index = all.findIndex((other) => other.id === id);
  const others = [...all.slice(index + 1), ...all.slice(0, index + 1)].filter(
    (other) => other.id !== id && other.state !== "closed",
  );
  return others.find((other) => other.waiting_since !== null) ?? others[0];
}

/** Leaves the conversation once `resolving` has succeeded, unless the user has done so already, or types. */
export async function leaveAfter(resolving: Promise<unknown>, conversation: Conversation) {
  // Its row is gone afterwards.
  const next = findNext(conversation.id);
  const { pathname } = address.value;
  // The rest of the text would go into the next customer's reply.
  let hasTyped = false;
  const handleInput = () => (hasTyped = true);
  addEventListener("input", handleInput);
  await resolving.finally(() => removeEventListener("input", handleInput));
  if (hasTyped || address.value.pathname !== pathname || !isInboxPath(pathname)) return;
  const list = listAt(address.value);
  navigate(next ? conversationAddress(next.id, list) : listAddress(list));
  resolved.set(conversation);
}

/** `current` is the open conversation, if any. */
export function ResolvedNotice({ current }: { current: string }) {
  const conversation = useStore(resolved);
  const close = () => resolved.set(undefined);
  useEffect(() => close, []);
  useEffect(() => {
    const timer = setTimeout(close, NOTICE_MS);
    return () => clearTimeout(timer);
  }, [conversation]);
  return (
    <div class="resolved" role="status">
      {conversation && conversation.id !== current && (
        <div class="notice row ok">
          <Icon name="check" />
          <p class="truncate grow">{t("Resolved: {0}", customerName(conversation))}</p>
          <a
            class="link"
            href={conversationAddress(conversation.id, listAt(address.value))}
            onClick={close}
          >
            {t("Go back")}
          </a>
          <Button kind="quiet square" icon="close" label={t("Close")} onClick={close} />
        </div>
      )}
    </div>
  );
}
