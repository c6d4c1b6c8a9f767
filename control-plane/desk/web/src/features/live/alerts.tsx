// The alerts that desk has raised, each with what a supervisor can do about it.

import { Card, type Children, Status, type Tone, url } from "ui";
import { can, type Schemas, supervisesAll, useUserNames } from "../../platform/api";
import { clock, nearMoment, percent, span } from "../../platform/format";
import { queueName } from "../../platform/names";
import { t } from "../settings/language";
import { AssignButton, canAssign } from "./assign";
import type { Centre } from "./centre";
import type { Customer } from "./customers";
import { Monitor } from "./monitor";
import { GROUPS, levelText, reportOf } from "./tiles";
import { waitText } from "./waiting";

type Alert = Schemas["LiveAlert"];

interface Description {
  tone: Tone;
  title: string;
  text: string;
  action: Children;
}

interface AlertsProps {
  alerts: Alert[];
  customers: Customer[];
  centre: Centre;
  now: number;
  onError: (message: string) => void;
}

export function Alerts({ alerts, customers, centre, now, onError }: AlertsProps) {
  const userName = useUserNames();
  const link = (href: string, text: string) => (
    <a class="link" href={href}>
      {text}
    </a>
  );
  const describe = (alert: Alert): Description => {
    const { queue, agent, target_percent } = alert;
    const name = queueName(queue);
    const group = alert.group ?? "voice";
    const from = alert.from ?? alert.since;
    const lasted = waitText((alert.ended_at ?? now) - from);
    const waiting = t("Waiting in {0}: {1}.", name, alert.customers ?? 0);
    const showQueue = link(url`/live?queue=${queue}&waiting=all`, t("View who is waiting"));
    const first = customers.find(
      (it) =>
        it.queue === queue &&
        it.group === (alert.group ?? it.group) &&
        canAssign(it, centre.socket),
    );
    const assign = first ? (
      <AssignButton customer={first} socket={centre.socket} label={t("Assign {0}", first.name)} />
    ) : (
      showQueue
    );
    switch (alert.kind) {
      case "no_agent": {
        const text = `${waiting} ${t("No available agent can take them.")}`;
        return { tone: "danger", title: t("No agent for {0}", name), text, action: assign };
      }
      case "long_wait": {
        if (agent)
          return {
            tone: "danger",
            title: t("A reply is overdue"),
            text: t("A customer of {0} in {1} has waited for {2}.", userName(agent), name, lasted),
            action: can("contacts") && link(url`/inbox/all?agent=${agent}`, t("Inbox")),
          };
        const text = t("{0} in {1}: the longest wait is {2}.", GROUPS[group].title, name, lasted);
        return { tone: "danger", title: t("A wait is too long"), text, action: assign };
      }
      case "service_level": {
        const level = levelText(alert.service_level ?? 0, target_percent ?? 0);
        const target = percent((target_percent ?? 0) / 100) ?? "";
        return {
          tone: "danger",
          title: t("{0}: below target", GROUPS[group].title),
          text: `${t("{0} in {1} since {2}.", level, name, nearMoment(from))} ${t("Target")}:\u00a0${target}`,
          action: link(reportOf(group, queue), t("Open the report")),
        };
      }
      case "many_waiting":
        return { tone: "warn", title: t("Too many are waiting"), text: waiting, action: showQueue };
      case "long_call": {
        const items = centre.agents.get(agent ?? "")?.items ?? [];
        return {
          tone: "warn",
          title: t("A call is running long"),
          text: t("{0} has talked for {1}.", userName(agent), lasted),
          action: (
            <Monitor
              agent={agent ?? ""}
              items={items}
              onError={onError}
              label={t("Listen to the call")}
            />
          ),
        };
      }
    }
  };
  const entry = (alert: Alert) => {
    const { tone, title, text, action } = describe(alert);
    const { kind, queue, group, agent, ticket, since, ended_at } = alert;
    return (
      <li key={`${kind} ${queue} ${group} ${agent} ${ticket}`}>
        <div class="row">
          <Status tone={ended_at ? "idle" : tone} word={title} />
          <span class="push small muted" title={t("Since {0}", nearMoment(since))}>
            {span((ended_at ?? now) - since)}
          </span>
        </div>
        <p>{text}</p>
        <div>{ended_at ? <p>{t("Ended at {0}.", clock(ended_at))}</p> : action}</div>
      </li>
    );
  };
  return (
    <Card
      title={t("Alerts")}
      note={alerts.length > 0 && `${alerts.length}`}
      tools={supervisesAll() && link("/live/rules", t("Rules"))}
      class="live-alerts"
    >
      {alerts.length === 0 ? (
        <p class="padded muted">{t("There are no alerts")}</p>
      ) : (
        // biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls
        <ul class="scroll" tabIndex={0} aria-label={t("Alerts")}>
          {alerts.map(entry)}
        </ul>
      )}
    </Card>
  );
}
