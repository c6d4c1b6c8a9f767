// The text channels, and their check at the provider.

import { useEffect, useState } from "preact/hooks";
import { Button, Card, Command, Status } from "ui";
import { ONCE } from "ui/query";
import { type Schemas, useQuery } from "../../platform/api";
import { isEnter } from "../../platform/keys";
import { ServerText, useServerText } from "../../platform/language/server";
import { queueName } from "../../platform/names";
import { Loaded } from "../../platform/page";
import { iconOf } from "../../records/conversations/names";
import { Collection, editHref } from "./collection";
import { usePresets } from "./editor/backends";
import { useFirstQueue } from "./form/sources";
import { type Message, t } from "./language";
import { WidgetPreview } from "./widget-preview";

const KINDS: Record<string, Message> = {
  chat: "Chat widget",
  email: "Mailbox",
  twilio: "SMS through Twilio",
  kannel: "SMS through Kannel",
  api: "Your own bridge",
};
const BRANDS: Record<string, string> = {
  whatsapp: "WhatsApp",
  messenger: "Messenger",
  instagram: "Instagram",
  line: "LINE",
  telegram: "Telegram",
};
const SUBJECTS: Record<string, Message> = {
  provider: "Connection",
  subscription: "Subscription",
  registration: "Subscription",
  token: "Access token",
  templates: "Templates",
  webhook: "Webhook",
  queue: "Queue",
  messages: "Messages",
  "test message": "Test message",
  websites: "Websites",
  "e-mail": "Mailbox",
  forms: "Senders of web forms",
  authserv_id: "Server that verifies senders",
};

/** For the results that name a key of a file. */
const ADVICE: Record<string, Message> = {
  OUT_OF_REACH: "This address is private. Ask your operator to allow it.",
  NO_MAIL_CHANNEL: "Visitors who leave get no reply. Add a mailbox, and choose it under Visitors.",
};

const kindName = (kind: string) => (KINDS[kind] ? t(KINDS[kind]) : (BRANDS[kind] ?? kind));

/** Returns a top-level string of a document, for a list. */
export const peek = (text: string, key: string) =>
  new RegExp(`^(?:${key}) *= *(.*)`, "m").exec(text)?.[1]?.replace(/["'[\]]/g, "") || undefined;

function Result({ subject, is_ok, is_warning, message, reason }: Schemas["ChannelResult"]) {
  const serverText = useServerText();
  const advice = ADVICE[reason ?? ""];
  return (
    <li>
      <div class="row">
        <b class="grow">{SUBJECTS[subject] ? t(SUBJECTS[subject]) : serverText(subject)}</b>
        <Status
          tone={is_warning ? "warn" : is_ok ? "ok" : "danger"}
          word={is_warning ? t("Warning") : is_ok ? t("OK") : t("Failure")}
        />
      </div>
      <p class="small secondary" title={advice && serverText(message)}>
        {advice ? t(advice) : serverText(message)}
      </p>
    </li>
  );
}

function Check({ id, version, kind }: { id: string; version: unknown; kind: unknown }) {
  const canSend = kind !== "chat";
  const recipient = kind === "email" ? t("E-mail") : t("Number, address or user id");
  const [typed, setTyped] = useState("");
  const [to, setTo] = useState<string>();
  const query = useQuery("POST /v1/channels/{id}/check", { id }, ONCE, { to });
  const [checked, setChecked] = useState(version);
  const checkAgain = () => (to ? setTo(undefined) : query.refresh());
  const send = () => (typed === to ? query.refresh() : setTo(typed));
  useEffect(() => {
    if (checked !== version) checkAgain();
    setChecked(version);
  }, [version]);
  const instructions = query.data?.instructions ?? [];
  return (
    <>
      <Card
        title={t("Check")}
        tools={
          <Button icon="undo" onClick={checkAgain}>
            {t("Check again")}
          </Button>
        }
      >
        <Loaded query={query}>
          {({ results }) => (
            <ul class="results">
              {results.map((result) => (
                <Result key={result.subject} {...result} />
              ))}
            </ul>
          )}
        </Loaded>
      </Card>
      {instructions.length > 0 && (
        <Card title={canSend ? t("Enter at the provider") : t("Add to your website")}>
          <div class="padded stack tight">
            {instructions.map((line) => {
              const [, label, value = line] = /^([\w ]+): (.*)$/s.exec(line) ?? [];
              if (label === "Try it")
                return (
                  <a key={line} href={value} target="_blank" rel="noopener">
                    {t("Try it on a test page")}
                  </a>
                );
              if (/ by itself\.$/.test(line))
                return (
                  <p key={line}>
                    <ServerText text={line} />
                  </p>
                );
              return (
                <div key={line} class={label ? "field" : undefined}>
                  {label && (
                    <span>
                      <ServerText text={label} />
                    </span>
                  )}
                  <Command text={value} />
                </div>
              );
            })}
          </div>
        </Card>
      )}
      {canSend && (
        <Card title={t("Send a test message")}>
          <div class="padded row fill">
            <input
              class="input"
              aria-label={recipient}
              placeholder={recipient}
              value={typed}
              onInput={({ currentTarget }) => setTyped(currentTarget.value)}
              onKeyDown={(event) => {
                if (!isEnter(event)) return;
                event.preventDefault();
                send();
              }}
            />
            <Button disabled={!typed} onClick={send}>
              {t("Send")}
            </Button>
          </div>
        </Card>
      )}
    </>
  );
}

/** The presets have examples in these keys, which a form shows as placeholders. */
const EXAMPLES = "address imap smtp phone_number_id account_id account_sid from".split(" ");

const withoutExamples = (preset: string) =>
  Object.fromEntries(EXAMPLES.filter((key) => peek(preset, key)).map((key) => [key, ""]));

function ChannelStatus({ name }: { name: string }) {
  const { data, error } = useQuery("GET /v1/health", {}, ONCE);
  const serverText = useServerText();
  const finding = data?.items.find(({ subject }) => subject === `channel ${name}`);
  if (!finding) return <span class="muted">{data || error ? "–" : t("Checking")}</span>;
  if (finding.level === "ok") return <Status tone="ok" word={t("OK")} />;
  return (
    <a href={location.pathname + editHref("channel", name)} title={serverText(finding.message)}>
      <Status tone="danger" word={t("Needs attention")} />
    </a>
  );
}

export function Channels() {
  const queue = useFirstQueue();
  const channels = useQuery("GET /v1/channels", {}, ONCE);
  const mailbox = channels.data?.items.find(({ kind }) => kind === "email")?.name;
  const starters = usePresets("channel")?.map(({ name, text }) => ({
    ...{
      id: name,
      kind: "channel" as const,
      preset: text,
      initial: {
        queue,
        ...withoutExamples(text),
        ...(name === "chat" && mailbox && { mail_channel: mailbox }),
      },
    },
    name: { chat: "web", email: "mail" }[name] ?? name,
    title: kindName(name),
    proposal: kindName(name),
    icon: iconOf(name),
  }));
  return (
    <Collection
      title={t("Channels")}
      kinds={["channel"]}
      icon="chat"
      empty={[t("There are no channels"), t("Begin with chat, which needs no account anywhere.")]}
      query={useQuery("GET /v1/documents", {})}
      rowsOf={({ items }) => items}
      columns={{
        [t("Kind")]: ({ text }) => kindName(peek(text, "kind") ?? ""),
        [t("Status")]: ({ name }) => <ChannelStatus name={name} />,
        [t("Queue")]: ({ text }) => queueName(peek(text, "queue")) || undefined,
        [t("Details")]: ({ text }) => peek(text, "address|origins|from"),
      }}
      starters={channels.data && starters}
      editor={() => ({
        aside: ({ storedName, version, values }) =>
          (storedName || values.kind === "chat") && (
            <>
              {values.kind === "chat" && <WidgetPreview values={values} />}
              {storedName && <Check id={storedName} version={version} kind={values.kind} />}
            </>
          ),
      })}
    />
  );
}
