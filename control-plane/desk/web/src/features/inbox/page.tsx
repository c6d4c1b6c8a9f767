// The inbox: a list, and beside it a conversation or else the agent's call.
import { Empty, useStore } from "ui";
import { address } from "ui/router";
import { can } from "../../platform/api";
import { Boundary } from "../../platform/boundary";
import { t } from "../../platform/language";
import { showError, useTitle } from "../../platform/page";
import { useCallAgent } from "../../records/tickets/supervision";
import { useConnectors } from "../customer/pane";
import { CallPanes } from "../workspace/page";
import { ConversationPanes } from "./conversation";
import { ListPane, useListTitle } from "./list";
import { ResolvedNotice } from "./next";
import { listAddress, useList } from "./views";

const Unchosen = () => (
  <main class="pane conversation unchosen" id="content" tabIndex={-1}>
    <h1 class="hidden">{t("Inbox")}</h1>
    <Empty icon="chat" title={t("Choose a conversation")} />
  </main>
);

export function InboxPage({ id }: { id: string }) {
  const list = useList();
  const current = useStore(address).pathname.startsWith("/conversations/") ? id : "";
  const hasPhone = Boolean(useCallAgent()) || can("phone");
  useConnectors();
  useTitle(useListTitle(list).title);
  return (
    <>
      {can("conversations") && <ListPane list={list} current={current} />}
      <Boundary key={current} fallback={showError}>
        {current ? (
          <ConversationPanes id={current} back={listAddress(list)} />
        ) : hasPhone ? (
          <CallPanes />
        ) : (
          <Unchosen />
        )}
      </Boundary>
      <ResolvedNotice current={current} />
    </>
  );
}
