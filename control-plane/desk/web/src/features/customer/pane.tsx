// The right pane: who the customer is, what other systems know, and what happened before.

import { useEffect, useState } from "preact/hooks";
import { Button, Callout, type Children, dialog, Empty, Icon, Properties, url, useNow } from "ui";
import { ONCE, type Query, SLOW } from "ui/query";
import { can, me, request, type Schemas, useQuery, useUserNames } from "../../platform/api";
import { shows } from "../../platform/changes";
import { Field, FormDialog, type Values } from "../../platform/form";
import {
  callResultName,
  contactName,
  duration,
  languageName,
  localTime,
  recently,
  resultName,
} from "../../platform/format";
import { t } from "../../platform/language";
import { presetName } from "../../platform/language/presets";
import { ServerText } from "../../platform/language/server";
import { usePages } from "../../platform/list";
import { queueName } from "../../platform/names";
import { Loaded } from "../../platform/page";
import { useFallbackInterval } from "../../platform/polling";
import { DeleteNoteButton } from "../../records/calls/note";
import { CallerListing, screeningAction, screeningReasons } from "../../records/calls/screening";
import { agentsOf, outcomesOf } from "../../records/calls/tickets";
import { openCaseDialog, stateOfCase } from "../../records/cases/forms";
import { refreshContacts } from "../../records/contacts/duplicates";
import { ContactDialog } from "../../records/contacts/list";
import {
  type Conversation,
  customerName,
  excerptOf,
  iconOf,
  isCall as isByPhone,
  mediumName,
} from "../../records/conversations/names";
import { VisitorDetails } from "../../records/conversations/visitor";
import { WriteButton } from "../../records/conversations/write";
import { describeReasons } from "../../records/tickets/do-not-call";
import { NumberLink } from "../../records/tickets/number-link";
import { LikelyMatch } from "./match";

type Contact = Schemas["ContactView"];
type Connector = Schemas["ConnectorInfo"];

function AnswerCard({
  title,
  answer,
  tools,
}: {
  title: string;
  answer: Schemas["Answer"];
  tools?: Children;
}) {
  const { card, notice } = answer;
  return (
    <div class="case" data-answer={card ? "card" : notice ? "notice" : "none"}>
      <div class="row">
        <b class="truncate">
          <bdi>{card?.title ?? title}</bdi>
        </b>
        {card?.link ? (
          <a class="push row small medium" href={card.link} target="_blank" rel="noreferrer">
            {title}
            <Icon name="out" />
          </a>
        ) : (
          <span class="push small muted">{card && title}</span>
        )}
        {tools}
      </div>
      {notice && (
        <p class="small secondary">
          <span class="status warn medium">{t("Not available")}</span>
          <br />
          <ServerText text={notice} />
        </p>
      )}
      {!card && !notice && <p class="small secondary">{t("Nothing was found.")}</p>}
      <dl class="details small">
        {card?.rows.map(({ label, value }) => (
          <div key={label + value}>
            <dt>{label}</dt>
            <dd dir="auto">{value}</dd>
          </div>
        ))}
      </dl>
    </div>
  );
}

function ActionDialog({
  id,
  connector,
  action,
}: {
  id: string;
  connector: Connector;
  action: Schemas["ActionInfo"];
}) {
  const [result, setResult] = useState<Schemas["ActionResult"]>();
  const run = async ({ text }: Values) => {
    const input = Object.fromEntries(action.inputs.map(({ name }) => [name, text(name)]));
    const params = { id, connector: connector.name, action: action.name };
    setResult(
      await request("POST /v1/contacts/{id}/actions/{connector}/{action}", params, { input }),
    );
  };
  return (
    <FormDialog title={action.title} submit={action.title} staysOpen onSubmit={run}>
      {action.inputs.map(({ name, label }) => (
        <Field key={name} name={name} label={label} required />
      ))}
      {result?.answer && <AnswerCard title={connector.title} answer={result.answer} />}
      {result?.job && (
        <Callout tone="ok" icon="check">
          {t("It is being sent to {0}.", connector.title)}
        </Callout>
      )}
    </FormDialog>
  );
}

function ConnectorCard({ id, connector }: { id: string; connector: Connector }) {
  const [refresh, setRefresh] = useState(false);
  const query = useQuery(
    "GET /v1/contacts/{id}/cards/{connector}",
    connector.has_card ? { id, connector: connector.name, refresh } : null,
    ONCE,
  );
  const answer = query.error ? { card: null, notice: query.error.message } : query.data;
  useEffect(() => {
    const timer = answer?.notice && setTimeout(query.refresh, SLOW);
    return () => void (timer && clearTimeout(timer));
  }, [query.data, query.error]);
  const again = (
    <Button
      kind="quiet square copy"
      icon="undo"
      label={t("Ask again")}
      onClick={() => (refresh ? query.refresh() : setRefresh(true))}
    />
  );
  return (
    <>
      {answer && <AnswerCard title={connector.title} answer={answer} tools={again} />}
      {!answer && connector.has_card && (
        <div class="case small">
          <span class="status busy">{t("Asking {0}", connector.title)}</span>
        </div>
      )}
      {connector.actions.length > 0 && (
        <div class="row wrap">
          {connector.actions.map((action) => (
            <Button
              key={action.name}
              onClick={() =>
                dialog.set(<ActionDialog id={id} connector={connector} action={action} />)
              }
            >
              {action.title}
            </Button>
          ))}
        </div>
      )}
    </>
  );
}

/** Call it early, so that a screen pop need not wait for the list. */
export const useConnectors = () =>
  useQuery("GET /v1/connectors", can("edit_contacts") ? {} : null, 60_000).data?.items ?? [];

interface SummaryProps {
  contact: Contact;
  /** The line below the name. */
  note?: string;
  /** The one beside it, which names an anonymous visitor and has its own way to a case. */
  conversation?: Conversation;
  /** A lead is called through its campaign, which checks the hours and the do-not-call lists. */
  isLead?: boolean;
  children?: Children;
}

function NameButton({ contact }: { contact: Contact }) {
  const [member] = contact.members;
  if (!member || contact.profile.name || !can("edit_contacts")) return null;
  return (
    <Button
      kind="link"
      onClick={() =>
        dialog.set(
          <ContactDialog member={member} isMinor={contact.is_minor} onSaved={refreshContacts} />,
        )
      }
    >
      {t("Add a name")}
    </Button>
  );
}

export function Summary({ contact, note, conversation, isLead, children }: SummaryProps) {
  const { profile, do_not_call } = contact;
  const now = useNow();
  const connectors = useConnectors();
  const tags = [
    profile.is_vip && "VIP",
    contact.is_minor && t("Minor"),
    contact.legal_hold && t("Legal hold"),
    ...profile.tags,
  ].filter(Boolean);
  return (
    <section>
      <div class="person row">
        <span class="avatar big">
          <Icon name="user" />
        </span>
        <div class="truncate">
          <b>
            <bdi>{contactName(contact, conversation && customerName(conversation))}</bdi>
          </b>
          <p class="small muted">{note ?? (can("privacy") && contact.pseudonym)}</p>
          <NameButton contact={contact} />
        </div>
      </div>
      {children}
      {do_not_call && (
        <Callout tone="warn">
          {t(
            "Do not call {0} for sales or campaigns.",
            do_not_call.numbers.join(", ") || contactName(contact),
          )}{" "}
          {describeReasons(do_not_call.reasons)}
        </Callout>
      )}
      {tags.length > 0 && (
        <div class="row wrap">
          {tags.map((tag) => (
            <bdi key={tag} class="tag">
              {tag}
            </bdi>
          ))}
        </div>
      )}
      <Properties
        of={{
          [t("Phone")]:
            profile.phones.length > 0 &&
            profile.phones.map((number) => (
              <div key={number}>{isLead ? number : <NumberLink number={number} />}</div>
            )),
          [t("E-mail")]:
            profile.emails.length > 0 &&
            profile.emails.map((email) => (
              <div key={email}>
                {email
                  .split("@")
                  .flatMap((part, index) => (index ? [<wbr key={part} />, `@${part}`] : part))}{" "}
                {contact.claimed_emails.includes(email) && (
                  <span class="tag">{t("Not confirmed")}</span>
                )}
              </div>
            )),
          [t("Company")]: profile.company && <bdi>{profile.company}</bdi>,
          [t("Language")]: languageName(profile.language),
          [t("Local time")]: localTime(contact.time_zones, now),
          ...Object.fromEntries(
            Object.entries(profile.fields).map(([name, value]) => [
              `${name} `,
              <bdi key={name} class="lines">
                {value}
              </bdi>,
            ]),
          ),
        }}
      />
      <div class="row wrap files">
        <WriteButton contact={contact} />
        {can("cases") && !conversation && (
          <Button icon="case" onClick={() => openCaseDialog(contact.id)}>
            {t("New case")}
          </Button>
        )}
      </div>
      {(!conversation || isByPhone(conversation.medium)) && (
        <CallerListing key={contact.id} id={contact.id} />
      )}
      {!contact.is_minor &&
        connectors.map((connector) => (
          <ConnectorCard key={connector.name} id={contact.id} connector={connector} />
        ))}
    </section>
  );
}

function describeCall(call: Schemas["Call"], nameOf: (id: string | null) => string) {
  const ticket = call.tickets.findLast(({ kind }) => kind !== "consultation");
  if (!ticket && call.screening_reasons && call.screening_action !== "pass")
    return { tone: "warn", title: screeningAction(call), text: screeningReasons(call) };
  const length = call.ended_at && `${t("Duration")} ${duration(call.ended_at - call.started_at)}`;
  const result = call.result && callResultName(call.result);
  const tone = !result || call.result === "forwarded" || call.result === "bot" ? "" : "warn";
  if (!ticket) {
    const title = result || (call.is_outbound ? t("Outgoing call") : t("Call"));
    return { tone, title, text: length || "" };
  }
  if (!ticket.result)
    return { tone: "busy", title: t("Call in progress"), text: queueName(ticket.queue) };
  if (ticket.result !== "answered")
    return {
      tone: result ? tone : "warn",
      title: result || resultName(call.lost_by ? "dropped" : ticket.result),
      text: t("After {0} in the queue {1}", duration(ticket.wait_ms), queueName(ticket.queue)),
    };
  const agents = agentsOf(call);
  const title = agents.every((agent) => agent === me.value?.user?.id)
    ? t("Call with you")
    : t("Call with {0}", agents.map(nameOf).join(", "));
  const parts = [
    call.continues ? t("Continues a dropped call") : call.is_outbound && t("Outgoing call"),
    call.lost_by && t("Dropped by a failure"),
    outcomesOf(call).map(presetName).join(", "),
    queueName(ticket.queue),
    length,
    call.score && `${call.score}/5`,
  ];
  return { tone: "", title, text: parts.filter(Boolean).join(" · ") };
}

function describeEntry(entry: Schemas["Entry"], nameOf: (id: string | null) => string) {
  const at = entry.kind === "call" ? entry.started_at : entry.created_at;
  const common = {
    at,
    tone: "",
    href: entry.kind === "note" ? undefined : url`/${entry.kind}s/${entry.id}`,
  };
  switch (entry.kind) {
    case "call":
      return { ...common, icon: "phone" as const, ...describeCall(entry, nameOf) };
    case "note":
      return {
        ...common,
        icon: "note" as const,
        title: t("Note by {0}", nameOf(entry.author)),
        text: entry.text,
      };
    case "case":
      return {
        ...common,
        icon: "case" as const,
        tone: stateOfCase(entry).tone,
        title: `${t("Case")} #${entry.number}`,
        text: `${stateOfCase(entry).word} · ${entry.subject}`,
      };
    case "conversation":
      return {
        ...common,
        icon: iconOf(entry.medium),
        tone: entry.state === "closed" ? "" : "busy",
        ...(entry.medium === "voicemail"
          ? { title: excerptOf(entry, "preview"), text: queueName(entry.queue) }
          : { title: mediumName(entry), text: excerptOf(entry, "preview") }),
      };
  }
}

shows("GET /v1/contacts/{id}/timeline", "contact");

export function Timeline({ id }: { id: string }) {
  const query = usePages("GET /v1/contacts/{id}/timeline", { id }, useFallbackInterval(id));
  const nameOf = useUserNames();
  const row = (entry: Schemas["Entry"]) => {
    const { tone, title, text, icon, href, at } = describeEntry(entry, nameOf);
    return (
      <li key={entry.id}>
        <span class={`avatar ${tone}`}>
          <Icon name={icon} />
        </span>
        <div>
          <div class="row">
            {href ? (
              <a class="medium" href={href}>
                {title}
              </a>
            ) : (
              <span class="medium">{title}</span>
            )}
            <time class="push small muted">{recently(at)}</time>
            {entry.kind === "note" && <DeleteNoteButton note={entry} />}
          </div>
          <p class={`small secondary lines ${entry.kind === "note" ? "" : "clamp"}`}>{text}</p>
        </div>
      </li>
    );
  };
  return (
    <Loaded query={query}>
      {({ items }) => (
        <>
          {items.length === 0 && <p class="muted">{t("Nothing has happened yet.")}</p>}
          <ol class="timeline">{items.map(row)}</ol>
          {query.pager}
        </>
      )}
    </Loaded>
  );
}

export function CustomerPane({
  query,
  isExpected,
  isCall,
  isLead,
  conversation,
  children,
}: {
  query: Query<Contact>;
  isExpected: boolean;
  isCall?: boolean;
  isLead?: boolean;
  conversation?: Conversation;
  children?: Children;
}) {
  const contact = query.data;
  return (
    <aside class="pane customer" aria-label={t("Customer")}>
      <header class="topbar">
        <h2>{t("Customer")}</h2>
        {contact && can("edit_contacts") && (
          <a class="push row small medium" href={url`/contacts/${contact.id}`}>
            {t("Open the contact")}
            <Icon name="right" />
          </a>
        )}
      </header>
      {isExpected ? (
        <Loaded query={query}>
          {(contact) => (
            <>
              {/* biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls */}
              <div class="scroll" tabIndex={0}>
                <Summary
                  contact={contact}
                  isLead={isLead}
                  note={isCall && contact.profile.phones[0] ? t("Matched by caller ID") : ""}
                  conversation={conversation}
                >
                  {!isLead && <LikelyMatch key={contact.id} contactId={contact.id} />}
                  {conversation?.medium === "chat" && (
                    <VisitorDetails conversationId={conversation.id} />
                  )}
                </Summary>
                {children}
              </div>
              {/* biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls */}
              <section class="scroll history" tabIndex={0}>
                <h3>{t("Timeline")}</h3>
                <Timeline key={contact.id} id={contact.id} />
              </section>
            </>
          )}
        </Loaded>
      ) : (
        <Empty icon="user" title={t("No customer")} />
      )}
    </aside>
  );
}
