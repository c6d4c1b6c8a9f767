// Calls beside each text channel. No row adds them up.

import { Button, Card, type Columns, Table } from "ui";
import { SLOW } from "ui/query";
import { type Schemas, useQuery } from "../../platform/api";
import { percent } from "../../platform/format";
import { displayName } from "../../platform/names";
import { CALLS_OF_BOT, chatsName, mediumName } from "../../records/conversations/names";
import { t } from "../settings/language";
import { countAfterTransfer } from "./figures";
import { type Selection, time } from "./tickets";

/** Returns a function that gives the name to show for a configured channel. */
export function useChannelNames() {
  const channels = useQuery("GET /v1/channels", {}, 6 * SLOW).data?.items ?? [];
  const names = channels.map(({ name, kind }) => mediumName({ channel: name, medium: kind }));
  const nameOf = (channel: string) => {
    const name = names[channels.findIndex((one) => one.name === channel)];
    if (!name) return mediumName({ channel, medium: "" });
    const own = displayName("channel", channel);
    return own !== name && names.filter((other) => other === name).length > 1
      ? `${name} · ${own}`
      : name;
  };
  return { channels: channels.map(({ name }) => name), nameOf };
}

export const channelKinds = (hasVoicemail: boolean): Record<string, string> => ({
  voice: t("Calls"),
  text: t("All conversations"),
  chat: chatsName(hasVoicemail),
  email: t("All e-mail"),
});

/** Returns a function that names the channel of a saved report's query. */
export function useSavedChannelName() {
  const { nameOf } = useChannelNames();
  return (query: string) => {
    const params = new URLSearchParams(query);
    const name = params.get("channel_name");
    const kind = params.get("channel") ?? "voice";
    return name ? nameOf(name) : (channelKinds(true)[kind] ?? kind);
  };
}

const hasCalls = ({
  calls,
  offered,
  warm_transfers,
  outbound,
  outbound_unanswered,
}: Schemas["Figures"]) =>
  (calls?.total ?? 0) + offered + warm_transfers + outbound + outbound_unanswered > 0;

type Period = Pick<Selection, "from" | "to" | "queue" | "agent" | "hours">;

/** Reads the figures of each text channel, and those of calls if there are any such channels. */
export function useChannelFigures({ from, to, queue, agent, hours }: Period) {
  const all = { from, to, queue, agent, hours, group: "channel" } as const;
  const textQuery = useQuery("GET /v1/report", { ...all, channel: "text" }, 3 * SLOW);
  const texts = textQuery.data?.rows ?? [];
  // A conversation that stays with the bot has no queue and no agent.
  const bots =
    useQuery("GET /v1/text-report", queue || agent ? null : { from, to }, 3 * SLOW).data
      ?.channels ?? [];
  const names = [
    ...new Set([...texts.map(({ key }) => key), ...bots.map(({ channel }) => channel)]),
  ].filter((name) => name !== CALLS_OF_BOT);
  const callQuery = useQuery("GET /v1/report", names.length ? all : null, 3 * SLOW);
  const calls = callQuery.data?.total;
  const needed = texts.length > 0 ? callQuery : textQuery;
  const hasNoCalls = calls && !hasCalls(calls);
  return {
    names,
    texts,
    bots,
    calls,
    agent,
    /** The channel to show if the user has chosen none. Undefined until that is known. */
    usual: (needed.data || needed.error) && (texts.length > 0 && hasNoCalls ? "text" : "voice"),
  };
}

interface ChannelsProps {
  figures: ReturnType<typeof useChannelFigures>;
  onChoose: (channel: string) => void;
}

interface Row {
  id: string;
  name: string;
  figures?: Schemas["Figures"];
  bot?: Schemas["ChannelFigures"];
}

/** Shows nothing in a centre that has only calls. */
export function Channels({
  figures: { names, texts, bots, calls, agent },
  onChoose,
}: ChannelsProps) {
  const { nameOf } = useChannelNames();
  if (names.length === 0) return null;
  const rows = names.sort().map(
    (name): Row => ({
      id: `text:${name}`,
      name: nameOf(name),
      figures: texts.find(({ key }) => key === name)?.figures,
      bot: bots.find(({ channel }) => channel === name),
    }),
  );
  if (calls && hasCalls(calls)) rows.unshift({ id: "voice", name: t("Calls"), figures: calls });
  const columns: Columns<Row> = {
    [t("Channel")]: ({ id, name }) => (
      <Button kind="link" onClick={() => onChoose(id)}>
        {name}
      </Button>
    ),
    [`#${t("Incoming")}`]: ({ figures }) => figures?.calls?.total ?? figures?.offered ?? 0,
    [`#${t("Answered")}`]: ({ figures }) => (figures?.calls ?? figures)?.answered ?? 0,
    ...(agent && {
      [`#${t("Answered after a transfer")}`]: ({ id, figures }: Row) =>
        id === "voice" && figures ? countAfterTransfer(figures) : undefined,
    }),
    [`#${t("Abandoned")}`]: ({ figures }) => (figures?.calls ?? figures)?.abandoned ?? 0,
    [`#${t("Resolved")}`]: ({ figures }) => figures?.text?.resolved,
    [`#${t("Service level")}`]: ({ figures }) => percent(figures?.service_level),
    [`#${t("Median first response")}`]: ({ figures }) =>
      time(figures?.text?.first_response_median_s),
    [`#${t("Median resolution")}`]: ({ figures }) => time(figures?.text?.resolution_median_s),
    [`#${t("Satisfaction")}`]: ({ figures }) => percent(figures?.csat),
    [`#${t("Only the bot")}`]: ({ bot, figures }) => {
      const calls = figures?.calls;
      if (calls?.bot) return percent(calls.bot / calls.total);
      return bot && percent(bot.contained / bot.conversations);
    },
  };
  return (
    <Card
      title={t("All channels")}
      class="report-channels"
      footer={t(
        "Incoming also counts calls that reached no queue, short abandons, and conversations without a reply. A voicemail is also among the calls.",
      )}
    >
      <Table label={t("All channels")} rows={rows} columns={columns} />
    </Card>
  );
}

/** Shows how the conversations have ended that no person has joined, if there are any. */
export function BotOutcomes({ figures: { bots } }: Pick<ChannelsProps, "figures">) {
  const { nameOf } = useChannelNames();
  const rows = bots.filter(({ contained }) => contained > 0);
  if (rows.length === 0) return null;
  const columns: Columns<Schemas["ChannelFigures"]> = {
    [t("Channel")]: ({ channel }) => (channel === CALLS_OF_BOT ? t("Calls") : nameOf(channel)),
    [`#${t("Conversations")}`]: ({ conversations }) => conversations,
    [`#${t("Only the bot")}`]: ({ contained }) => contained,
    [`#${t("Confirmed as helpful")}`]: ({ confirmed }) => confirmed,
    [`#${t("Unconfirmed")}`]: ({ unconfirmed }) => unconfirmed,
    [`#${t("Abandoned")}`]: ({ abandoned }) => abandoned,
  };
  return (
    <Card title={t("Bot")}>
      <Table label={t("Bot")} rows={rows} id={({ channel }) => channel} columns={columns} />
    </Card>
  );
}
