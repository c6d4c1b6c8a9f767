// The settings, with their own navigation.
import type { ComponentType } from "preact";
import { Users } from "../../platform/access/users";
import { Page } from "../../platform/page";
import { Changes } from "./changes";
import { Channels } from "./channels";
import { Flows, Integrations, LocalePacks, MarketPacks, SettingsEditor } from "./documents";
import { Features } from "./features/page";
import { Health } from "./health";
import { type Message, t } from "./language";
import { Rules } from "./rules/page";
import { Teams } from "./teams";
import { Blending } from "./telephony/blending";
import { HoursPage } from "./telephony/hours";
import { Numbers } from "./telephony/numbers";
import { Queues } from "./telephony/queues";
import { Screening } from "./telephony/screening";
import { Skills } from "./telephony/skills";
import { Tokens } from "./tokens";

type Section = [Message, ComponentType];

const framed = (title: Message, Content: ComponentType): Section => [
  title,
  () => (
    <Page title={t(title)}>
      <Content />
    </Page>
  ),
];
const form = (title: Message, name: string): Section => [
  title,
  () => <SettingsEditor name={name} title={t(title)} />,
];

const USERS = framed("Users", Users);
const GROUPS: [Message, Record<string, Section>][] = [
  [
    "Channels and routing",
    {
      channels: ["Channels", Channels],
      numbers: framed("Phone numbers", Numbers),
      queues: ["Queues", Queues],
      blending: ["Work at the same time", Blending],
      hours: ["Opening hours", HoursPage],
      screening: ["Call screening", Screening],
    },
  ],
  [
    "Team",
    {
      "": USERS,
      teams: framed("Teams", Teams),
      skills: ["Skills", Skills],
      quality: form("Scorecard", "quality"),
    },
  ],
  ["Automation", { rules: ["Rules", Rules], flows: ["Flows", Flows], bot: form("Bot", "bot") }],
  [
    "Workspace",
    {
      workspace: form("General", "workspace"),
      cases: form("Case types", "cases"),
      packs: ["Locale packs", LocalePacks],
      markets: ["Market packs", MarketPacks],
    },
  ],
  [
    "System",
    {
      features: framed("Features", Features),
      integrations: ["Integrations", Integrations],
      security: form("Security", "security"),
      tokens: framed("API tokens", Tokens),
      history: framed("History", Changes),
      health: framed("Health", Health),
    },
  ],
];

const pathOf = (id: string) => (id ? `/settings/${id}` : "/settings");

export function SettingsPage({ id }: { id: string }) {
  const sections = GROUPS.flatMap(([, sections]) => Object.entries(sections));
  const [, Content] = sections.find(([own]) => own === id)?.[1] ?? USERS;
  return (
    <>
      <nav class="pane settings-nav nav scroll" aria-label={t("Settings")}>
        <h2>{t("Settings")}</h2>
        {GROUPS.map(([title, sections]) => (
          <div key={title}>
            <p>{t(title)}</p>
            {Object.entries(sections).map(([own, [title]]) => (
              <a key={own} href={pathOf(own)} aria-current={own === id ? "page" : undefined}>
                {t(title)}
              </a>
            ))}
          </div>
        ))}
        <select
          class="input"
          aria-label={t("Sections")}
          value={id}
          onChange={({ currentTarget }) => {
            const own = currentTarget.value;
            // The page may ask about unsaved changes, and stay.
            currentTarget.value = id;
            currentTarget.parentElement
              ?.querySelector<HTMLElement>(`a[href="${pathOf(own)}"]`)
              ?.click();
          }}
        >
          {GROUPS.map(([title, sections]) => (
            <optgroup key={title} label={t(title)}>
              {Object.entries(sections).map(([own, [title]]) => (
                <option key={own} value={own}>
                  {t(title)}
                </option>
              ))}
            </optgroup>
          ))}
        </select>
      </nav>
      <Content />
    </>
  );
}
