// Opening hours and holidays, with a preview of the coming days.
import { useEffect, useState } from "preact/hooks";
import { Badge, Button, Callout, Card, dialog, Status } from "ui";
import { ONCE } from "ui/query";
import { can, type Reply, refreshOperations, request, useQuery } from "../../../platform/api";
import { type Values as Entered, Field, FormDialog } from "../../../platform/form";
import { DAY_MS, formatTime, timeZone } from "../../../platform/format";
import { Collection } from "../collection";
import { backendOf } from "../editor/backends";
import { convert, type Draft, textOf } from "../editor/draft";
import { asList, asText } from "../form/shape";
import { t } from "../language";
import { ApplyDialog, UsedBy, useQueues, useQueuesWithoutHours } from "./calendar-use";
import { type TelephonyObject, useTelephonyList } from "./list";

const PREVIEW_DELAY_MS = 300;

const stateOf = (isOpen: boolean) =>
  isOpen
    ? ({ tone: "ok", word: t("Open now") } as const)
    : ({ tone: "idle", word: t("Closed now") } as const);

function Preview({ draft }: { draft: Draft }) {
  const [shown, setShown] = useState<
    (Reply<"POST /v1/calendar-previews"> & { zone: string }) | null
  >();
  useEffect(() => {
    let isCurrent = true;
    const preview = async () => {
      const { text, values } = await convert(await textOf(draft));
      return {
        ...(await request("POST /v1/calendar-previews", {}, { text })),
        zone: asText(values.time_zone) || "UTC",
      };
    };
    const show = (found?: typeof shown) => isCurrent && setShown(found);
    const timer = setTimeout(() => preview().then(show, () => show(null)), PREVIEW_DELAY_MS);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [draft]);
  const day = (time: number) =>
    formatTime(time, { weekday: "short", day: "numeric", month: "short", timeZone: shown?.zone });
  const clock = (time: number) => formatTime(time, { timeStyle: "short", timeZone: shown?.zone });
  return (
    <Card title={t("Coming days")} tools={shown && <Badge {...stateOf(shown.is_open)} />}>
      {shown === null && (
        <p class="padded muted">{t("The preview appears when the hours are complete.")}</p>
      )}
      <ul class="results">
        {shown?.periods.map(({ from, until }) => (
          <li key={from} class="row">
            <span class="grow">{day(from)}</span>
            <time>{`${clock(from)} – ${day(until - 1) === day(from) ? "" : `${day(until)}, `}${clock(until)}`}</time>
          </li>
        ))}
      </ul>
    </Card>
  );
}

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
      title={t("Close {0} now", name)}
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
            staying.join(", "),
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
        [t("Weekly hours")]: ({ values }) => asText(values.hours) || t("Always open"),
        [t("Time zone")]: ({ values }) => asText(values.time_zone),
        [t("Used by")]: ({ used_by }) =>
          used_by?.map((id) => id.split("/")[1]).join(", ") || (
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
