// A conversation's properties, in the side pane.

import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Button, type Children, Icon, Properties, Select, Status, url } from "ui";
import { can, type Schemas, supervisesAll, useSettings, useUserNames } from "../../platform/api";
import { languageName } from "../../platform/format";
import { isEnter } from "../../platform/keys";
import { LANGUAGE_CODES, language, t } from "../../platform/language";
import { presetOptions } from "../../platform/language/presets";
import { Menu, MenuItem } from "../../platform/menu";
import { queueName } from "../../platform/names";
import { type Case, deadlineOf, stateOfCase } from "../../records/cases/forms";
import { useLabels } from "../../records/conversations/labels";
import {
  type Conversation,
  mediumName,
  ownerOf,
  PRIORITIES,
  stateOfConversation,
} from "../../records/conversations/names";
import { useConversationOutcomes } from "../../records/conversations/outcomes";
import { NumberLink } from "../../records/tickets/number-link";
import { addToCase, openTransfer } from "./actions";
import { type Change, type Changer, isMine, mayHandle } from "./changes";
import { editLabels } from "./labels";

const Choice = ({ children }: { children: Children }) => (
  <div class="choice">
    {children}
    <Icon name="down" />
  </div>
);

/** Typing narrows the list, and Enter chooses its first label. */
function LabelChoices(props: { has: (id: string) => boolean; toggle: (id: string) => void }) {
  const [words, setWords] = useState("");
  const input = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => input.current?.focus(), []);
  const wanted = words.trim().toLocaleLowerCase();
  const found = useLabels().filter(({ name }) => name.toLocaleLowerCase().includes(wanted));
  return (
    <>
      <input
        ref={input}
        class="input"
        aria-label={t("Search labels")}
        placeholder={t("Search labels")}
        value={words}
        onInput={({ currentTarget }) => setWords(currentTarget.value)}
        onKeyDown={(event) => {
          if (!isEnter(event) || !wanted || !found[0]) return;
          props.toggle(found[0].id);
          setWords("");
        }}
      />
      {found.map(({ id, name }) => (
        <label key={id} class="check">
          <input type="checkbox" checked={props.has(id)} onChange={() => props.toggle(id)} />
          <bdi class="truncate">{name}</bdi>
        </label>
      ))}
      {found.length === 0 && <p>{t("Nothing was found.")}</p>}
    </>
  );
}

interface LabelsProps {
  conversation: Conversation;
  pending?: Change;
  onChange?: (change: Change) => void;
}

function Labels({ conversation, pending, onChange }: LabelsProps) {
  const labels = useLabels();
  const has = (id: string) =>
    pending?.add_labels?.includes(id) ||
    (conversation.labels.includes(id) && !pending?.remove_labels?.includes(id));
  return (
    <div class="row wrap labels">
      {labels
        .filter(({ id }) => has(id))
        .map(({ id, name }) => (
          <bdi key={id} class="tag">
            {name}
          </bdi>
        ))}
      {onChange && (
        <Menu kind="button link" label={t("Add or remove labels")} button={t("Add")}>
          {labels.length === 0 ? (
            <p>{t("There are no labels yet. Supervisors add them in the inbox, beside Labels.")}</p>
          ) : (
            <LabelChoices
              has={has}
              toggle={(id) => onChange(has(id) ? { remove_labels: [id] } : { add_labels: [id] })}
            />
          )}
          {supervisesAll() && (
            <MenuItem icon="note" onClick={editLabels}>
              {t("Edit the labels")}
            </MenuItem>
          )}
        </Menu>
      )}
    </div>
  );
}

function translations({ language: spoken }: Conversation) {
  const codes = new Set([spoken?.split("-")[0] ?? language, ...LANGUAGE_CODES]);
  codes.delete(language);
  const options = [...codes].map((code) => [code, t("Translate {0}", languageName(code))]);
  return { "": t("No translation"), ...Object.fromEntries(options) };
}

function CaseCard({ summary }: { summary: Case }) {
  const { id, number, subject, assignee } = summary;
  const nameOf = useUserNames();
  const deadline = deadlineOf(summary);
  return (
    <div class="case">
      <a class="medium" href={url`/cases/${id}`}>
        {t("Case")} #{number} <bdi>{subject}</bdi>
      </a>
      <p class="row wrap small">
        <Status {...stateOfCase(summary)} />
        {deadline && <Status {...deadline} />}
        <bdi class="muted">{nameOf(assignee)}</bdi>
      </p>
    </div>
  );
}

interface DetailsProps {
  transcript: Schemas["Transcript"];
  /** Absent for a user who may only read. */
  changer?: Changer;
  /** The customer's language while translation is on, and else empty. */
  from: string;
  onFrom: (from: string) => void;
}

export function Details({
  transcript: { conversation, cases, continuations },
  changer,
  from,
  onFrom,
}: DetailsProps) {
  const { state, address, linked_id } = conversation;
  const priority = changer?.pending?.priority ?? conversation.priority;
  const disposition = changer?.pending?.disposition ?? conversation.disposition;
  const nameOf = useUserNames();
  const settings = useSettings();
  const outcomes = useConversationOutcomes();
  const apply = changer && ((change: Change) => changer.apply(conversation, change));
  const owner = state === "closed" ? conversation.agent : ownerOf(conversation);
  const transferable = (label: string, text: string) =>
    changer && state !== "closed" && mayHandle(conversation) ? (
      <Choice>
        <button
          type="button"
          class="value truncate"
          aria-label={`${label}: ${text}`}
          onClick={() => openTransfer(conversation)}
        >
          {text}
        </button>
      </Choice>
    ) : (
      text
    );
  const select = (
    label: string,
    options: Record<string, string>,
    value: string,
    onChange?: (value: string) => void,
  ) =>
    onChange ? (
      <Choice>
        <Select label={label} options={options} value={value} onChange={onChange} />
      </Choice>
    ) : (
      (options[value] ?? value)
    );
  const identity = conversation.is_verified ? t("Verified") : t("Not verified");
  const facts = {
    [t("Status")]: <Status {...stateOfConversation(conversation)} />,
    [t("Owner")]: transferable(
      t("Owner"),
      isMine(conversation) ? t("You") : nameOf(owner) || t("Nobody"),
    ),
    [t("Queue")]: transferable(t("Queue"), queueName(conversation.queue)),
    [t("Priority")]: select(
      t("Priority"),
      PRIORITIES,
      priority,
      apply && ((value) => apply({ priority: value as typeof priority })),
    ),
    [t("Outcome")]: select(
      t("Outcome"),
      { "": t("No outcome"), ...presetOptions(outcomes) },
      disposition ?? "",
      apply && mayHandle(conversation) ? (disposition) => apply({ disposition }) : undefined,
    ),
    [t("Labels")]: (
      <Labels conversation={conversation} pending={changer?.pending} onChange={apply} />
    ),
    [t("Case")]: can("cases") && cases.length === 0 && (
      <Button kind="link" onClick={() => addToCase(conversation)}>
        {t("Add to a case")}
      </Button>
    ),
    [t("Continues")]: linked_id && !conversation.is_forward && (
      <a href={url`/conversations/${linked_id}`}>{t("An earlier conversation")}</a>
    ),
    [t("Follow-up")]: continuations.length > 0 && (
      <span class="row wrap">
        {continuations.map(({ id, number }) => (
          <a key={id} href={url`/conversations/${id}`}>
            #{number}
          </a>
        ))}
      </span>
    ),
    [t("Channel")]: [mediumName(conversation), conversation.received > 0 && identity]
      .filter(Boolean)
      .join(" · "),
    [t("Sender")]: !["email", "chat"].includes(conversation.medium) && address && (
      <NumberLink number={address} />
    ),
    [t("Language")]: languageName(conversation.language),
    [t("Translate")]:
      changer &&
      settings?.can_translate &&
      select(t("Translate"), translations(conversation), from, onFrom),
  };
  return (
    <section>
      <h3>{t("Conversation")}</h3>
      <Properties class="details settings" of={facts} />
      {can("cases") && cases.map((each) => <CaseCard key={each.id} summary={each} />)}
    </section>
  );
}
