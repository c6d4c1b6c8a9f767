// Changes of a conversation's status, owner and properties.
import { useState } from "preact/hooks";
import { useAction } from "ui/query";
import { type Body, can, me, refreshOperations, refreshRecord, request } from "../../platform/api";
import { type Conversation, ownerOf } from "../../records/conversations/names";
import { offerEditor } from "./focus";
import { leaveAfter } from "./next";

export type Change = Body<"PATCH /v1/conversations/{id}">;

const refreshLists = () => refreshOperations("GET /v1/inbox", "GET /v1/inbox/counts");

export function refreshConversation(id: string) {
  refreshRecord({ kind: "conversation", id });
  refreshLists();
}

export const isMine = (conversation: Conversation) => ownerOf(conversation) === me.value?.user?.id;

/** Only its owner and supervisors may answer, transfer or resolve a conversation that somebody has. */
export const mayHandle = (conversation: Conversation) =>
  !ownerOf(conversation) || isMine(conversation) || can("supervise");

export type Changer = ReturnType<typeof useChanger>;

/**
 * Changes the conversation as the page shows it. desk refuses if that is out of date. `pending` is
 * the change that is under way, until `reload` has brought its result.
 */
export function useChanger(id: string, reload: () => Promise<void>) {
  const action = useAction(refreshLists);
  const [pending, setPending] = useState<Change>();
  /** Rejects if desk refuses, so that a dialog can show why. */
  const submit = (shown: Conversation, change: Change) => {
    const putsAside = change.status && change.status !== "open";
    const body = {
      ...change,
      expected_agent: change.agent || putsAside ? (ownerOf(shown) ?? "") : undefined,
      received: putsAside ? shown.received : undefined,
    };
    setPending(change);
    // A refusal too means that something has changed.
    const done = request("PATCH /v1/conversations/{id}", { id }, body)
      .finally(reload)
      .finally(() => setPending((latest) => (latest === change ? undefined : latest)));
    return change.status === "resolved" ? leaveAfter(done, shown) : done;
  };
  const apply = (shown: Conversation, change: Change) => action.run(() => submit(shown, change));
  const take = (shown: Conversation) =>
    apply(shown, { agent: me.value?.user?.id }).then(offerEditor);
  return { ...action, pending, submit, apply, take };
}
