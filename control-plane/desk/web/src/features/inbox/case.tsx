// One case, its conversation and its customer.
import { useState } from "preact/hooks";
import { Badge, Select, url } from "ui";
import { ONCE } from "ui/query";
import { can, useQuery } from "../../platform/api";
import { shows } from "../../platform/changes";
import { t } from "../../platform/language";
import { Failure, Loaded, useTitle } from "../../platform/page";
import { useFallbackInterval } from "../../platform/polling";
import { CaseFile } from "../../records/cases/file";
import { stateOfCase } from "../../records/cases/forms";
import { type Conversation, stateOfConversation, titleOf } from "../../records/conversations/names";
import { CustomerPane } from "../customer/pane";
import { Actions } from "./actions";
import { useChanger } from "./changes";
import { Thread } from "./thread";

shows("GET /v1/cases/{id}", "case");

interface LinkedProps {
  id: string;
  all: Conversation[];
  onChoose: (id: string) => void;
}

function LinkedConversation({ id, all, onChoose }: LinkedProps) {
  const query = useQuery("GET /v1/conversations/{id}", { id }, useFallbackInterval(id));
  const changer = useChanger(id, query.refresh);
  const transcript = query.data;
  const options = Object.fromEntries(all.map((each) => [each.id, titleOf(each)]));
  return (
    <section class="pane conversation linked" aria-label={t("Conversation")}>
      <header class="topbar">
        <h2 class="truncate">
          <a href={url`/conversations/${id}`} dir="auto">
            {options[id]}
          </a>
        </h2>
        {transcript && <Badge {...stateOfConversation(transcript.conversation)} />}
        {all.length > 1 && (
          <Select label={t("Conversation")} options={options} value={id} onChange={onChoose} />
        )}
        <div class="row wrap push actions">
          {transcript && can("conversations") && (
            <Actions transcript={transcript} changer={changer} />
          )}
        </div>
      </header>
      <Failure error={changer.error} />
      <Loaded query={query}>{(shown) => <Thread transcript={shown} changer={changer} />}</Loaded>
    </section>
  );
}

/** The choice stays when another conversation is linked, because the agent may be typing. */
function Linked({ conversations }: { conversations: Conversation[] }) {
  const all = conversations.toSorted(
    (left, right) => +left.is_forward - +right.is_forward || right.created_at - left.created_at,
  );
  const [chosen, setChosen] = useState(all[0]?.id);
  const id = (all.find((each) => each.id === chosen) ?? all[0])?.id ?? "";
  return <LinkedConversation key={id} id={id} all={all} onChoose={setChosen} />;
}

function CasePanes({ id }: { id: string }) {
  const query = useQuery("GET /v1/cases/{id}", { id });
  const summary = query.data?.case;
  const conversations = query.data?.conversations ?? [];
  const contact = useQuery(
    "GET /v1/contacts/{id}",
    summary ? { id: summary.contact_id } : null,
    ONCE,
  );
  useTitle(t("Case"));
  return (
    <>
      <main class="pane conversation case-file" id="content" tabIndex={-1}>
        <header class="topbar">
          <h1 class="truncate">
            <bdi>{summary?.subject ?? t("Case")}</bdi>
          </h1>
          <span class="muted num">{summary && `#${summary.number}`}</span>
          <span class="push" />
          {summary && <Badge {...stateOfCase(summary)} />}
        </header>
        <Loaded query={query}>{(file) => <CaseFile file={file} />}</Loaded>
      </main>
      {conversations.length > 0 && <Linked conversations={conversations} />}
      <CustomerPane query={contact} isExpected={Boolean(summary)} />
    </>
  );
}

export const CasePage = ({ id }: { id: string }) => <CasePanes key={id} id={id} />;
