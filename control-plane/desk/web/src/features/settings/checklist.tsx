// The checklist of a new deployment. Each item is done when the thing exists, whoever made it.
import { Button, Callout, Card, Command, Icon, type IconName, Meter } from "ui";
import { useAction } from "ui/query";
import { navigate } from "ui/router";
import { type Body, refreshOperations, request, useQuery } from "../../platform/api";
import { Failure, Loaded, Page } from "../../platform/page";
import { command, useAgent } from "../../records/tickets/phone";
import { TestCallLink } from "../../records/tickets/test-link";
import { editHref } from "./collection";
import { useTelephony } from "./form/sources";
import { type Message, t } from "./language";
import { useNumbers } from "./telephony/numbers";

/** The query of a link opens an empty form, and is left out once the item is done. */
const ITEMS = {
  call: [
    "phone",
    "Make a test call",
    "A second tab calls your menu, and you answer in this one. It needs no carrier.",
  ],
  hours: [
    "calendar",
    "Set your opening hours",
    "Choose when you answer, and add your holidays.",
    "/settings/hours?new=calendar",
  ],
  queues: [
    "headset",
    "Add your queues",
    "You begin with one. Add another for each team, such as sales or billing.",
    "/settings/queues?new=queue",
  ],
  greeting: [
    "route",
    "Write your phone menu",
    "A new menu, in one language or two, already has your hours and a key for each queue.",
    "/menus",
  ],
  number: [
    "trunk",
    "Assign a phone number",
    "Your operator connects a carrier, and you choose each number's menu.",
    "/settings/numbers",
  ],
  emergency: [
    "phone",
    "Set up emergency calls",
    "Your operator routes them to a carrier, which must have your agents' address.",
  ],
  email: [
    "mail",
    "Connect a mailbox",
    "Answer e-mail in the same inbox. You need its IMAP and SMTP details.",
    "/settings/channels?new=email",
  ],
  chat: [
    "chat",
    "Add the chat widget to your website",
    "It needs no account anywhere.",
    "/settings/channels?new=chat",
  ],
  colleagues: [
    "people",
    "Invite your colleagues",
    "Each gets a link to log in, a role and skills.",
    "/settings",
  ],
  backup: ["save", "Make a backup", "Your operator runs this command on the server."],
} satisfies Record<string, [IconName, Message, Message, string?]>;
type Item = keyof typeof ITEMS;
type Choices = Body<"PUT /v1/setup">;

const LATER: [IconName, Message, string][] = [
  ["out", "Start a calling campaign", "/campaigns?new=1"],
  ["chat", "Connect WhatsApp or SMS", "/settings/channels"],
  ["book", "Write articles for agents and the bot", "/knowledge"],
  ["sliders", "Turn on the bot's model, recording and translation", "/settings/features"],
  ["people", "Import your contacts", "/contacts"],
];

/** A test call rings only for an agent who is available. */
function TestCallButtons() {
  const agent = useAgent();
  return (
    <span class="row wrap">
      {agent && agent.state?.status !== "available" && (
        <Button onClick={() => command(agent.setStatus("available"))}>
          {t("Start taking calls")}
        </Button>
      )}
      <TestCallLink />
    </span>
  );
}

const Later = () => (
  <Card title={t("Later")}>
    <div class="padded stack">
      {LATER.map(([icon, title, href]) => (
        <a key={href} class="row" href={href}>
          <Icon name={icon} />
          {t(title)}
        </a>
      ))}
    </div>
  </Card>
);

/** Without a number there is no carrier yet, so the command must name one. */
function ConnectCommand() {
  const hasNumbers = useNumbers().data?.items.length;
  const carrier = hasNumbers ? "" : "--host CARRIER-HOST --source CARRIER-ADDRESSES ";
  return <Command text={`meshctl connect ${carrier}--number YOUR-NUMBER`} />;
}

interface RowProps {
  item: Item;
  isDone: boolean;
  /** It is done, because the operator has declined emergency calls. */
  isDeclined: boolean;
  isSkipped: boolean;
  /** A calendar that exists, although the item is not done. */
  unusedCalendar?: string;
  onSkip: () => void;
}

function Row(props: RowProps) {
  const { item, isDone, isDeclined, isSkipped, unusedCalendar } = props;
  const result = isDeclined
    ? ({ tone: "warn", icon: "alert", word: t("Declined") } as const)
    : ({ tone: "ok", icon: "check", word: t("Done") } as const);
  const [icon, title, text, form]: [IconName, Message, Message, string?] = ITEMS[item];
  const href = unusedCalendar ? `/settings/hours${editHref("calendar", unusedCalendar)}` : form;
  return (
    <li class="row wrap" data-item={item} data-done={isDone}>
      <span class={`avatar ${isDone ? result.tone : ""}`}>
        <Icon name={isDone ? result.icon : icon} />
      </span>
      <div class="grow stack tight">
        <div>
          <b>{t(title)}</b>
          <p class="secondary">
            {isDeclined
              ? t("Your operator has declined emergency calls. Agents must use another phone.")
              : t(text)}
          </p>
        </div>
        {unusedCalendar && (
          <Callout tone="warn">
            {t("Nothing uses these hours yet, so they have no effect.")}
          </Callout>
        )}
        {item === "call" && <TestCallButtons />}
        {item === "emergency" && !isDone && <ConnectCommand />}
        {item === "backup" && !isDone && <Command text="meshctl up --backup-to /mnt/backup" />}
      </div>
      {isDone ? (
        <span class={`small toned ${result.tone}`}>{result.word}</span>
      ) : (
        <Button kind="quiet" onClick={props.onSkip}>
          {isSkipped ? t("Skipped") : t("Skip")}
        </Button>
      )}
      {href && (
        <a class="button" href={isDone ? href.split("?")[0] : href}>
          {isDone ? t("Edit") : t("Set up")}
          <span class="hidden">{t(title)}</span>
        </a>
      )}
    </li>
  );
}

export function StartPage() {
  const query = useQuery("GET /v1/setup", {});
  const action = useAction();
  const objects = useTelephony().data?.objects ?? [];
  const channels = useQuery("GET /v1/channels", {}).data?.items ?? [];
  const emergency = useQuery("GET /v1/emergency-numbers", {}).data?.status;
  const calendars = objects.filter(({ kind }) => kind === "calendar");
  const done: Record<Item, unknown> = {
    call: query.data?.has_call,
    hours: calendars.some(({ used_by }) => used_by?.length),
    queues: objects.filter(({ kind }) => kind === "queue").length > 1,
    greeting: query.data?.has_changed_menu,
    colleagues: useQuery("GET /v1/users", {}).data?.items[1],
    number: useNumbers().data?.items.some(({ menu }) => menu),
    emergency: emergency === "routed" || emergency === "declined",
    chat: channels.some(({ kind }) => kind === "chat"),
    email: channels.some(({ kind }) => kind === "email"),
    backup: query.data?.has_backup,
  };
  const items = Object.keys(ITEMS) as Item[];
  const { skipped = [], is_hidden = false } = query.data?.choices ?? {};
  const put = (change: Partial<Choices>) =>
    action.run(async () => {
      await request("PUT /v1/setup", {}, { skipped, is_hidden, ...change });
      refreshOperations("GET /v1/setup");
      if (change.is_hidden) navigate("/settings");
    });
  const toggle = (item: Item) =>
    put({
      skipped: skipped.includes(item) ? skipped.filter((it) => it !== item) : [...skipped, item],
    });
  const finished = items.filter((item) => done[item] || skipped.includes(item)).length;
  const hide = (
    <Button kind="quiet push" onClick={() => put({ is_hidden: !is_hidden })}>
      {is_hidden ? t("Show it in the navigation") : t("Hide this checklist")}
    </Button>
  );
  return (
    <Page title={t("Get started")} tools={hide}>
      <Failure error={action.error} />
      <Loaded query={query}>
        {() => (
          <div class="checklist">
            <Card
              title={t("Welcome to Voxmesh")}
              tools={
                <>
                  <b>{t("{0} of {1} done", finished, items.length)}</b>
                  <Meter share={finished / items.length} tone="ok" />
                </>
              }
            >
              <ol class="results">
                {items.map((item) => (
                  <Row
                    key={item}
                    item={item}
                    isDone={Boolean(done[item])}
                    isDeclined={item === "emergency" && emergency === "declined"}
                    isSkipped={skipped.includes(item)}
                    unusedCalendar={
                      item === "hours" && !done.hours ? calendars[0]?.name : undefined
                    }
                    onSkip={() => toggle(item)}
                  />
                ))}
              </ol>
            </Card>
            <Later />
          </div>
        )}
      </Loaded>
    </Page>
  );
}
