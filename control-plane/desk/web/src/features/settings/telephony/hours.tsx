// Opening hours and holidays.

import { Button, Callout, dialog, Status } from "ui";
import { ONCE } from "ui/query";
import { can, refreshOperations, useQuery } from "../../../platform/api";
import { type Values as Entered, Field, FormDialog } from "../../../platform/form";
import { DAY_MS, timeZone } from "../../../platform/format";
import { displayName, queueName } from "../../../platform/names";
import { Collection } from "../collection";
import { backendOf } from "../editor/backends";
import { convert } from "../editor/draft";
import { asList, asText } from "../form/shape";
import { describeWeek } from "../form/times";
import { t } from "../language";
import { ApplyDialog, UsedBy, useQueues, useQueuesWithoutHours } from "./calendar-use";
import { type TelephonyObject, useTelephonyList } from "./list";
import { Preview, stateOf } from "./preview";

function Now({ text }: { text: string }) {
  const preview = useQuery("POST /v1/calendar-previews", {}, ONCE, { text }).data;
  return preview && <Status {...stateOf(preview.is_open)} />;
}

function ClosingDialog({ name, text, values, version, used_by }: TelephonyObject) {
  const staying = useQueues()
    .map((queue) => queue.name)
    .filter((queue) => !used_by?.includes(`queue/${queue}`));
  // Swedish dates are those of ISO 8601.
  const today = new Date().toLocaleDateString("sv", {
    timeZone: asText(values.time_zone) || "UTC",
  });
  const close = async (entered: Entered) => {
    // Hours that run past midnight belong to the day on which they begin.
    const yesterday = new Date(Date.parse(today) - DAY_MS).toISOString().slice(0, 10);
    const except = [{ days: `${yesterday}..${entered.text("last")}` }, ...asList(values.except)];
    const changed = await convert(text, { ...values, except });
    await backendOf("calendar", name).put(name, { text: changed.text, version, dry_run: false });
    refreshOperations("GET /v1/telephony");
  };
  return (
    <FormDialog
      title={t("Close {0} now", displayName("calendar", name))}
      submit={t("Close now")}
      isDangerous
      onSubmit={close}
    >
      {used_by?.length === 0 && (
        <Callout tone="warn">{t("Nothing uses these hours yet, so they have no effect.")}</Callout>
      )}
      {staying.length > 0 && (
        <Callout tone="warn">
          {t(
            "These queues do not use these hours, and stay open as usual: {0}",
            staying.map(queueName).join(", "),
          )}
        </Callout>
      )}
      <Field
        label={t("Last closed day")}
        name="last"
        type="date"
        value={today}
        required
        hint={t("To open again earlier, remove this entry from the holidays.")}
      />
    </FormDialog>
  );
}

function userName(key: string) {
  const [kind = "", id] = key.split("/");
  return kind === "queue" || kind === "menu" ? displayName(kind, id) : t("Case types");
}

export function HoursPage() {
  const list = useTelephonyList();
  const queues = useQueuesWithoutHours();
  const isFirst = !useQueues().some(({ values }) => values.calendar);
  const offerToApply = (calendar: string) =>
    isFirst && queues.length > 0 && dialog.set(<ApplyDialog {...{ calendar, queues }} />);
  const initial = { time_zone: timeZone, hours: "mon-fri 09:00-17:00" };
  return (
    <Collection
      {...list}
      title={t("Opening hours")}
      kinds={["calendar"]}
      icon="calendar"
      empty={[
        t("You are always open"),
        t("Add opening hours, and then choose them in a queue or a phone menu."),
      ]}
      columns={{
        [t("Status")]: ({ text }) => <Now key={text} text={text} />,
        [t("Weekly hours")]: ({ values }) => describeWeek(asText(values.hours)) || t("Always open"),
        [t("Time zone")]: ({ values }) => asText(values.time_zone),
        [t("Used by")]: ({ used_by }) =>
          used_by?.map((key) => userName(key)).join(", ") || (
            <Status tone="warn" word={t("Not used")} />
          ),
        ...list.setColumn,
        [`#${t("Action")}`]: (row) =>
          !row.set &&
          !list.notice && (
            <Button onClick={() => dialog.set(<ClosingDialog {...row} />)}>
              {t("Close now until…")}
            </Button>
          ),
      }}
      starters={
        can("admin")
          ? [
              {
                id: "calendar",
                kind: "calendar",
                name: "office",
                proposal: t("Opening hours"),
                title: t("New opening hours"),
                initial,
              },
            ]
          : []
      }
      editor={() => ({
        onCreated: offerToApply,
        aside: ({ draft, storedName }) => (
          <>
            {storedName && <UsedBy calendar={storedName} />}
            <Preview draft={draft} />
          </>
        ),
      })}
    />
  );
}
