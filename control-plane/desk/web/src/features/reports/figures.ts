// The headline figures, each with its definition.
import type { Schemas } from "../../platform/api";
import { count, duration, percent, seconds } from "../../platform/format";
import { t } from "../settings/language";
import { time } from "./tickets";

type Figures = Schemas["Figures"];

export interface Headline {
  name: string;
  definition: string;
  value: (figures: Figures) => string | undefined;
  /** At most two lines. */
  note?: (figures: Figures) => string | false | (string | false)[];
}

/** Without the short abandons, as in the abandon rate. */
export const countAbandoned = ({ abandoned, short_abandoned }: Figures) =>
  abandoned - short_abandoned;

/** The answers of calls that a colleague had answered first. */
export const countAfterTransfer = ({ answered, warm_transfers, calls }: Figures) =>
  answered + warm_transfers - (calls?.answered ?? 0);

const FIRST_CONTACT: Headline = {
  name: t("First-contact resolution"),
  definition: t(
    "The share of first contacts that an agent answered, and after which the customer did not call or write again within 7 days. A contact is a first one if there was none in the 7 days before. The figure is final 7 days after the period.",
  ),
  value: ({ first_contact_resolution }) => percent(first_contact_resolution),
  note: (it) => t("{0} of {1} first contacts", it.first_contacts_resolved, it.first_contacts),
};

const SATISFACTION: Headline = {
  name: t("Satisfaction"),
  definition: t("The share of ratings that are 4 or 5 out of 5."),
  value: ({ csat }) => percent(csat),
  note: ({ surveys }) => t("{0} answers", surveys),
};

export const OF_CALLS: Headline[] = [
  {
    name: t("Incoming calls"),
    definition: t("Every call once, also after hours and if it ended in the menu."),
    value: ({ calls }) => count(calls?.total ?? 0),
    note: ({ calls, transfers }) => [
      t("{0} answered", calls?.answered ?? 0),
      t("Transfers: {0}", transfers),
    ],
  },
  {
    name: t("Service level"),
    definition: t(
      "The share of the waits in a queue that were answered within the target. Call-backs and short abandons, which are hang-ups within 5 seconds, do not count.",
    ),
    value: ({ service_level }) => percent(service_level),
    note: ({ in_time, counted, answer_time_s }) => [
      t("{0} of {1} waits", in_time, counted),
      answer_time_s !== null && t("Mean answer time: {0}", duration(answer_time_s * 1000)),
    ],
  },
  {
    name: t("Abandon rate"),
    definition: t("The share of the same waits in which the caller hung up."),
    value: ({ abandon_rate }) => percent(abandon_rate),
    note: (figures) => [
      t("{0} of {1} waits", countAbandoned(figures), figures.counted),
      t("Short abandons, not counted: {0}", figures.short_abandoned),
    ],
  },
  FIRST_CONTACT,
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
    note: ({ outbound_unanswered, reconnected }) => [
      t("Not answered: {0}", outbound_unanswered),
      reconnected > 0 && t("Reconnected: {0}", reconnected),
    ],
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
    note: ({ in_time, counted, text }) => [
      t("{0} of {1} first responses", in_time, counted),
      t("{0} overdue", text?.overdue ?? 0),
    ],
  },
  {
    name: t("Abandon rate"),
    definition: t(
      "The share of the same conversations in which a web visitor left without a reply or an address.",
    ),
    value: ({ abandon_rate }) => percent(abandon_rate),
    note: ({ abandoned, counted }) => t("{0} of {1} first responses", abandoned, counted),
  },
  FIRST_CONTACT,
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
