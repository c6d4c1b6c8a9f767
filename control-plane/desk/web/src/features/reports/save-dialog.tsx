// The form of a saved report.
import { useState } from "preact/hooks";
import { Callout } from "ui";
import { ONCE } from "ui/query";
import { navigate } from "ui/router";
import { type Body, request, type Schemas, useQuery } from "../../platform/api";
import { Choice, DangerButton, Field, FormDialog, type Values } from "../../platform/form";
import { formatTime } from "../../platform/format";
import { t } from "../settings/language";
import { useSavedChannelName } from "./channels";

type Definition = Body<"POST /v1/saved-reports">;

export const SAVED_PATH = "/reports?view=saved";
export const PERIOD_NAMES: Record<Schemas["RelativePeriod"], string> = {
  today: t("Today"),
  yesterday: t("Yesterday"),
  last_7_days: t("7 days"),
  last_30_days: t("30 days"),
  previous_week: t("Previous week"),
  previous_month: t("Previous month"),
};
export const FREQUENCY_NAMES: Record<Schemas["Frequency"], string> = {
  daily: t("Daily"),
  weekly: t("Weekly"),
  monthly: t("Monthly"),
};

/** They replace Today, which has hardly begun when a report is sent in the morning. */
const USUAL_PERIODS: Record<string, string> = {
  daily: "yesterday",
  weekly: "previous_week",
  monthly: "previous_month",
};

const numbered = (count: number, nameOf: (day: number) => string) =>
  Array.from({ length: count }, (_, index) => [`${index + 1}`, nameOf(index + 1)]);
const DAYS: Record<string, string[][]> = {
  // January 2024 began on a Monday.
  weekly: numbered(7, (day) => formatTime(new Date(2024, 0, day).getTime(), { weekday: "long" })),
  monthly: numbered(31, (day) => (day < 31 ? `${day}` : t("Last day"))),
};

export function SaveDialog({ id, definition }: { id?: string; definition: Definition }) {
  const { name, query, time_zone, recipients, schedule } = definition;
  const [frequency, setFrequency] = useState<string>(schedule?.frequency ?? "");
  const [period, setPeriod] = useState<string>(definition.period);
  const chooseFrequency = (chosen: string) => {
    const isUsual = period === "today" || period === USUAL_PERIODS[frequency];
    if (isUsual) setPeriod(USUAL_PERIODS[chosen] ?? period);
    setFrequency(chosen);
  };
  const saved = useQuery("GET /v1/saved-reports", {}, ONCE).data;
  const channel = useSavedChannelName()(query);
  const days = DAYS[frequency];
  const save = async ({ text, data }: Values) => {
    const day = Number(text("day")) || undefined;
    const body = {
      name: text("name"),
      query,
      period,
      time_zone: text("time_zone"),
      recipients: data.getAll("recipients"),
      schedule: frequency ? { frequency, day, time: text("time") } : null,
    } as Definition;
    await (id
      ? request("PUT /v1/saved-reports/{id}", { id }, body)
      : request("POST /v1/saved-reports", {}, body));
    navigate(SAVED_PATH);
  };
  return (
    <FormDialog
      title={id ? name : t("Save report")}
      submit={t("Save")}
      isBlocked={!saved}
      onSubmit={save}
    >
      <p>{t("This report covers only: {0}. Other channels need reports of their own.", channel)}</p>
      <Field
        label={t("Name")}
        name="name"
        value={name}
        hint={
          id
            ? undefined
            : t("It keeps the page's channel, filters and grouping. All supervisors see it.")
        }
        required
      />
      <div class="halves">
        <Choice
          label={t("Period")}
          name="period"
          value={period}
          options={Object.entries(PERIOD_NAMES)}
          onChange={setPeriod}
        />
        <Field
          label={t("Time zone")}
          name="time_zone"
          value={time_zone}
          options={Intl.supportedValuesOf("timeZone")}
          required
        />
      </div>
      <Choice
        label={t("Send by e-mail")}
        name="frequency"
        value={frequency}
        options={[["", t("Only on request")], ...Object.entries(FREQUENCY_NAMES)]}
        onChange={chooseFrequency}
      />
      {frequency && (
        <div class="halves">
          {days && (
            <Choice
              key={frequency}
              label={t("Day")}
              name="day"
              value={`${schedule?.day ?? 1}`}
              options={days}
            />
          )}
          <Field
            label={t("Time")}
            name="time"
            type="time"
            value={schedule?.time ?? "07:00"}
            required
          />
        </div>
      )}
      {saved?.can_send === false && (
        <Callout tone="warn">
          {t("Reports can be sent once an administrator has added an e-mail channel.")}
        </Callout>
      )}
      <fieldset class="field report-recipients">
        <legend>{t("Recipients")}</legend>
        {saved?.readers.map((reader) => (
          <label key={reader.id} class="row check">
            <input
              type="checkbox"
              name="recipients"
              value={reader.id}
              defaultChecked={recipients.includes(reader.id)}
            />
            {reader.name}
          </label>
        ))}
      </fieldset>
      {id && (
        <div class="row">
          <DangerButton
            title={t("Delete")}
            warning={t("Delete the report {0} for all supervisors?", name)}
            run={() => request("DELETE /v1/saved-reports/{id}", { id })}
          />
        </div>
      )}
    </FormDialog>
  );
}
