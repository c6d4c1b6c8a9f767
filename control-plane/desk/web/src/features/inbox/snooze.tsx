import { dialog } from "ui";
import { Field, FormDialog } from "../../platform/form";
import { clock, formatTime, startOfDay } from "../../platform/format";
import { t } from "../../platform/language";
import { MenuItem } from "../../platform/menu";
import type { Change } from "./changes";

const HOUR_MS = 3_600_000;
const MORNING_HOUR = 9;

const morning = (now: number, daysLater: number) =>
  new Date(startOfDay(now, daysLater)).setHours(MORNING_HOUR);

export const snoozeUntil = (time: number): Change => ({ status: "snoozed", snoozed_until: time });
export const tomorrow = () => morning(Date.now(), 1);
export const weekdayAndTime = (time: number) =>
  `${formatTime(time, { weekday: "short" })} ${clock(time)}`;

function TimeDialog({ onChoose }: { onChoose: (change: Change) => void }) {
  const choose = async (text: string) => {
    const time = new Date(text).getTime();
    if (!(time > Date.now())) throw new Error(t("Choose a time in the future."));
    onChoose(snoozeUntil(time));
  };
  // Swedish dates have the form that the field takes.
  const proposal = new Date(tomorrow()).toLocaleString("sv").slice(0, 16).replace(" ", "T");
  return (
    <FormDialog
      title={t("Snooze")}
      submit={t("Snooze")}
      onSubmit={({ text }) => choose(text("until"))}
    >
      <Field label={t("Until")} name="until" type="datetime-local" value={proposal} required />
    </FormDialog>
  );
}

/** The entries of the Snooze menu. Times are the agent's own. */
export function SnoozeChoices({ onChoose }: { onChoose: (change: Change) => void }) {
  const now = Date.now();
  const untilMonday = 7 - ((new Date(now).getDay() + 6) % 7);
  const times = {
    [t("In an hour")]: now + HOUR_MS,
    [t("In three hours")]: now + 3 * HOUR_MS,
    [t("Tomorrow")]: tomorrow(),
    [t("Next week")]: morning(now, untilMonday),
  };
  return (
    <>
      {Object.entries(times).map(([name, time]) => (
        <MenuItem
          key={name}
          note={time < startOfDay(now, 1) ? clock(time) : weekdayAndTime(time)}
          onClick={() => onChoose(snoozeUntil(time))}
        >
          {name}
        </MenuItem>
      ))}
      <MenuItem onClick={() => dialog.set(<TimeDialog onChoose={onChoose} />)}>
        {t("Choose a time…")}
      </MenuItem>
      <hr />
      <p>{t("It keeps its owner, and returns at once if the customer writes.")}</p>
    </>
  );
}
