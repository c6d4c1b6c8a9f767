import { dialog } from "ui";
import { clock, formatTime, startOfDay } from "../../platform/format";
import { t } from "../../platform/language";
import { MenuItem } from "../../platform/menu";
import type { Case } from "../../records/cases/forms";
import { TimeDialog } from "../../records/conversations/time";
import type { Change } from "./changes";

const HOUR_MS = 3_600_000;
const MORNING_HOUR = 9;

const morning = (now: number, daysLater: number) =>
  new Date(startOfDay(now, daysLater)).setHours(MORNING_HOUR);

export const snoozeUntil = (time: number): Change => ({ status: "snoozed", snoozed_until: time });
export const tomorrow = () => morning(Date.now(), 1);
export const weekdayAndTime = (time: number) =>
  `${formatTime(time, { weekday: "short" })} ${clock(time)}`;

interface SnoozeProps {
  /** Those that are linked to the conversation. */
  cases?: Case[];
  onChoose: (change: Change) => void;
}

/** The entries of the Snooze menu. Times are the agent's own. */
export function SnoozeChoices({ cases = [], onChoose }: SnoozeProps) {
  const now = Date.now();
  const untilMonday = 7 - ((new Date(now).getDay() + 6) % 7);
  const times = {
    [t("In an hour")]: now + HOUR_MS,
    [t("In three hours")]: now + 3 * HOUR_MS,
    [t("Tomorrow")]: tomorrow(),
    [t("Next week")]: morning(now, untilMonday),
  };
  const timeDialog = (
    <TimeDialog
      title={t("Snooze")}
      submit={t("Snooze")}
      label={t("Until")}
      proposal={tomorrow()}
      onChoose={(time) => onChoose(snoozeUntil(time))}
    />
  );
  return (
    <>
      {cases
        .filter(({ status }) => status !== "resolved")
        .map(({ id, number }) => (
          <MenuItem key={id} onClick={() => onChoose({ status: "snoozed", awaited_case_id: id })}>
            {t("Until case #{0} is resolved", `${number}`)}
          </MenuItem>
        ))}
      {Object.entries(times).map(([name, time]) => (
        <MenuItem
          key={name}
          note={time < startOfDay(now, 1) ? clock(time) : weekdayAndTime(time)}
          onClick={() => onChoose(snoozeUntil(time))}
        >
          {name}
        </MenuItem>
      ))}
      <MenuItem onClick={() => dialog.set(timeDialog)}>{t("Choose a time…")}</MenuItem>
      <hr />
      <p>{t("It keeps its owner, and returns at once if the customer writes.")}</p>
    </>
  );
}
