import { Button, Card, type Columns, dialog, Empty, Figure, Status, Table } from "ui";
import { useAction } from "ui/query";
import { request, type Schemas } from "../../platform/api";
import { legend, WeekChart } from "../../platform/chart";
import { openConfirmation } from "../../platform/form";
import { count, percent } from "../../platform/format";
import { queueName } from "../../platform/names";
import { Failure, Loaded } from "../../platform/page";
import { t } from "../settings/language";
import { DayDialog, readDay, useRoster } from "./day";
import { clockIn, dayName, dayOf, SLOT_MS, useWeek } from "./week";

type Roster = Schemas["Roster"];

interface Gap {
  queue: string;
  from: number;
  to: number;
  missing: number;
}

/** Joins the half hours in which agents are missing. */
function listGaps({ queues }: Roster): Gap[] {
  const gaps: Gap[] = [];
  for (const { queue, intervals } of queues)
    for (const { at, needed, rostered } of intervals.filter((it) => it.needed > it.rostered)) {
      const last = gaps.at(-1);
      const missing = needed - rostered;
      if (last?.queue === queue && last.to === at)
        Object.assign(last, { to: at + SLOT_MS, missing: Math.max(last.missing, missing) });
      else gaps.push({ queue, from: at, to: at + SLOT_MS, missing });
    }
  return gaps.sort((left, right) => left.from - right.from);
}

function Coverage({ roster, zone }: { roster: Roster; zone: string }) {
  const all = roster.queues.flatMap(({ intervals }) => intervals);
  const hours = (value: (row: Schemas["Staffing"]) => number) =>
    all.reduce((sum, row) => sum + value(row), 0) / 2;
  const needed = hours((row) => row.needed);
  const missing = hours((row) => Math.max(0, row.needed - row.rostered));

  const columns: Columns<Gap> = {
    [t("Day")]: ({ from }) => dayName(dayOf(from, zone)),
    [t("Period")]: ({ from, to }) =>
      `${clockIn(from, zone)} – ${to - from >= 48 * SLOT_MS ? `${dayName(dayOf(to, zone))}, ` : ""}${clockIn(to, zone)}`,
    [t("Queue")]: ({ queue }) => queueName(queue),
    [`#${t("Missing agents, at most")}`]: ({ missing }) => (
      <Status tone="warn" word={count(missing)} />
    ),
  };
  return (
    <>
      <dl class="card figures">
        <Figure name={t("Needed hours")} value={count(needed)} />
        <Figure name={t("Rostered hours")} value={count(hours((row) => row.rostered))} />
        <Figure name={t("Covered")} value={needed ? percent(1 - missing / needed, 1) : undefined} />
        <Figure
          name={t("Uncovered half hours")}
          value={all.filter((row) => row.needed > row.rostered).length}
        />
      </dl>
      {roster.queues.map(({ queue, intervals }) => (
        <Card
          key={queue}
          title={queueName(queue)}
          tools={[
            legend("", t("Rostered")),
            legend("warn", t("Uncovered")),
            legend("second", t("Needed")),
          ]}
        >
          <WeekChart
            label={queueName(queue)}
            labels={intervals.map(({ at }) => dayName(dayOf(at, zone)))}
            bars={intervals.map(({ rostered }) => rostered)}
            line={intervals.map(({ needed }) => needed)}
            showsShortfall
          />
        </Card>
      ))}
      {missing > 0 && (
        <Card title={t("Uncovered")}>
          <Table
            label={t("Uncovered")}
            rows={listGaps(roster)}
            id={({ queue, from }) => queue + from}
            columns={columns}
            pageSize={5}
          />
        </Card>
      )}
    </>
  );
}

const STEPS: Record<string, number> = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -7, ArrowDown: 7 };

/** Tab reaches each agent's first day, and the arrow keys reach the others. */
function moveFocus(event: KeyboardEvent) {
  const own = STEPS[event.key];
  if (!own || event.altKey) return;
  const step = document.dir === "rtl" && Math.abs(own) === 1 ? -own : own;
  event.preventDefault();
  const cells = [...document.querySelectorAll<HTMLElement>(".roster td button")];
  cells[cells.indexOf(event.target as HTMLElement) + step]?.focus();
}

interface ShiftsProps {
  roster: Roster;
  week: string;
  days: string[];
  onSaved: () => void;
}

function Shifts({ roster, days, ...props }: ShiftsProps) {
  const { members, shifts, queues } = roster;
  const cell = (day: string) => (member: Schemas["RosterMember"]) => {
    const { leave, queue, text } = readDay(shifts, member, day);
    const tag = queues.length > 1 && queueName(queue);
    return (
      <button
        type="button"
        class={`lines num ${leave ? "warn" : ""}`}
        aria-label={`${member.name}, ${dayName(day)}: ${text}${tag ? ` ${tag}` : ""}`}
        tabIndex={day === props.week ? 0 : -1}
        onKeyDown={moveFocus}
        onClick={() => dialog.set(<DayDialog {...props} member={member} day={day} />)}
      >
        <span class="num">{text}</span> {tag && <span class="tag">{tag}</span>}
      </button>
    );
  };
  const columns: Columns<Schemas["RosterMember"]> = {
    [t("Agent")]: ({ name }) => <bdi>{name}</bdi>,
    [t("Team")]: ({ team, time_zone }) =>
      team && <span title={time_zone}>{team === "office" ? t("office|team") : team}</span>,
    ...Object.fromEntries(days.map((day) => [dayName(day), cell(day)])),
  };
  return (
    <Card
      class="roster"
      title={t("Shifts")}
      note={t("In each team's own time")}
      footer={t("Choose a day to change its shift or leave.")}
    >
      <Table
        label={t("Shifts")}
        rows={members}
        id={({ agent }) => agent}
        columns={columns}
        empty={<Empty icon="user" title={t("Nothing was found.")} />}
      />
    </Card>
  );
}

export function Roster({ time_zone, onSaved }: Schemas["WorkforceView"] & { onSaved: () => void }) {
  const { week, days, buttons } = useWeek(time_zone);
  const { query, apply, params } = useRoster(week);
  const action = useAction();
  const plan = () => apply(request("POST /v1/rosters/{week}", { ...params, week }));
  // The dialog closes after a conflict too, so that the user sees the other's change.
  const ask = () =>
    openConfirmation(t("Roster this week"), t("Its shifts that have not begun are replaced."), () =>
      action.run(plan),
    );
  return (
    <>
      <div class="row wrap">
        {buttons}
        <Button
          kind="primary push"
          icon="bolt"
          disabled={action.isBusy}
          onClick={() => (query.data?.shifts.length ? ask() : action.run(plan))}
        >
          {t("Roster this week")}
        </Button>
      </div>
      <Failure error={action.error} />
      <Loaded query={query}>
        {(roster) => (
          <>
            <Coverage roster={roster} zone={time_zone} />
            <Shifts roster={roster} week={week} days={days} onSaved={onSaved} />
          </>
        )}
      </Loaded>
    </>
  );
}
