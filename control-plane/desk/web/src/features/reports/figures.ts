// The headline figures, each with its definition.
import type { Schemas } from "../../platform/api";
import { count, duration, percent, seconds } from "../../platform/format";
import { t } from "../../platform/language";
import { time } from "./tickets";

type Figures = Schemas["Figures"];

export interface Headline {
  name: string;
  definition: string;
  value: (figures: Figures) => string | undefined;
  note?: (figures: Figures) => string | false;
}

const SATISFACTION: Headline = {
  name: t("Satisfaction"),
  definition: t("The share of ratings that are 4 or 5 out of 5."),
  value: ({ csat }) => percent(csat),
  note: ({ surveys }) => t("{0} answers", surveys),
};

export const OF_CALLS: Headline[] = [
  {
    name: t("Callers"),
    definition: t("Calls that entered an open queue, each counted once."),
    value: ({ callers }) => count(callers),
    note: ({ transfers }) => t("Transfers: {0}", transfers),
  },
  {
    name: t("Offered"),
    definition: t("Waits in an open queue. A transferred call counts again."),
    value: ({ offered }) => count(offered),
    note: ({ answered }) => t("{0} answered", answered),
  },
  {
    name: t("Service level"),
    definition: t(
      "The share of offered calls answered within the target, without call-backs and hang-ups within 5 seconds.",
    ),
    value: ({ service_level }) => percent(service_level),
    note: ({ answer_time_s }) =>
      answer_time_s !== null && t("{0} to answer", duration(answer_time_s * 1000)),
  },
  {
    name: t("Abandon rate"),
    definition: t("The share of the same calls in which the caller hung up while waiting."),
    value: ({ abandon_rate }) => percent(abandon_rate),
    note: ({ abandoned }) => t("{0} abandoned", abandoned),
  },
  {
    name: t("Handle time"),
    definition: t("The mean time of talk, hold and wrap-up of an answered call."),
    value: ({ handle_time_s }) => seconds(handle_time_s),
    note: ({ repeat_contacts }) => t("Repeat contacts: {0}", repeat_contacts),
  },
  {
    name: t("Occupancy"),
    definition: t(
      "The share of the agents' available and busy time in which they were busy, on any channel.",
    ),
    value: ({ occupancy }) => percent(occupancy),
  },
  SATISFACTION,
  {
    name: t("Outbound, answered"),
    definition: t("Calls of agents, call-backs and campaigns that the customer answered."),
    value: ({ outbound }) => count(outbound),
    note: ({ outbound_unanswered }) => t("Not answered: {0}", outbound_unanswered),
  },
];

const median = (
  key: "first_response" | "next_response" | "resolution",
  name: string,
  definition: string,
): Headline => ({
  name,
  definition,
  value: ({ text }) => time(text?.[`${key}_median_s`]),
  note: ({ text }) => {
    const p90 = time(text?.[`${key}_p90_s`]);
    return p90 !== undefined && t("90% within {0}", p90);
  },
});

export const OF_TEXT: Headline[] = [
  {
    name: t("Offered"),
    definition: t("Conversations that began to wait for a person, each counted once."),
    value: ({ offered }) => count(offered),
    note: ({ answered }) => t("{0} got a reply", answered),
  },
  {
    name: t("Service level"),
    definition: t(
      "First responses in time, as a share of those that were answered, abandoned or overdue.",
    ),
    value: ({ service_level }) => percent(service_level),
    note: ({ text }) => t("{0} overdue", text?.overdue ?? 0),
  },
  {
    name: t("Abandon rate"),
    definition: t(
      "The share of the same conversations in which a web visitor left without a reply or an address.",
    ),
    value: ({ abandon_rate }) => percent(abandon_rate),
    note: ({ abandoned }) => t("{0} abandoned", abandoned),
  },
  median(
    "first_response",
    t("Median first response"),
    t("Half of the customers waited no longer for a person's first reply."),
  ),
  median(
    "next_response",
    t("Median next response"),
    t("Half of the later replies took no longer."),
  ),
  median(
    "resolution",
    t("Median resolution"),
    t(
      "Half of the conversations took no longer to resolve, without the time spent waiting for the customer.",
    ),
  ),
  {
    name: t("Resolved"),
    definition: t("Conversations that were last resolved in this period."),
    value: ({ text }) => count(text?.resolved ?? 0),
    note: ({ text }) =>
      text?.reopen_rate != null && t("Reopened: {0}", percent(text.reopen_rate) ?? ""),
  },
  {
    name: t("Handle time"),
    definition: t("The mean time for which an answered conversation was open with an agent."),
    value: ({ handle_time_s }) => time(handle_time_s),
    note: ({ transfers }) => t("Transfers: {0}", transfers),
  },
  SATISFACTION,
];
