// The dialog for one agent's day: its shift, or its leave.

import { useLayoutEffect, useState } from "preact/hooks";
import { Button, closeDialog, Segmented } from "ui";
import { ONCE, Problem, useAction } from "ui/query";
import { type Refusal, request, type Schemas, useQuery } from "../../platform/api";
import { Entries } from "../../platform/entries";
import { Check, Choice, FormDialog, type Values } from "../../platform/form";
import { timeZone } from "../../platform/format";
import { serverText } from "../../platform/language/server";
import { queueName } from "../../platform/names";
import { Failure } from "../../platform/page";
import { t } from "../settings/language";
import { clockIn, dayName } from "./week";

type Member = Schemas["RosterMember"];

/** It is read only on demand, so its version is that of what the user has seen. */
export function useRoster(week: string) {
  const query = useQuery("GET /v1/rosters/{week}", { week, time_zone: timeZone }, ONCE);
  const apply = (change: Promise<unknown>) =>
    change.then(query.refresh, async (error: Problem) => {
      if (error.reason !== "VERSION_MISMATCH") throw error;
      await query.refresh();
      throw new Problem(409, t("Somebody else has changed this roster. Check it, and try again."));
    });
  return { query, apply, params: { time_zone: timeZone, version: query.data?.version } };
}

export function readDay(shifts: Schemas["Shift"][], member: Member, day: string) {
  const own = shifts.filter((it) => it.agent === member.agent && it.day === day);
  const parts = own.map((it) =>
    [it.started_at, it.ended_at].map((time) => clockIn(time, member.time_zone)),
  );
  const leave = member.leave.find(({ from, to }) => from <= day && day <= to);
  const lines = [...(leave ? [t("On leave")] : []), ...parts.map((part) => part.join("–"))];
  return { parts, leave, queue: own[0]?.queue, text: lines.join("\n") || "–" };
}

interface Props {
  member: Member;
  week: string;
  day: string;
  onSaved: () => void;
}

export function DayDialog({ member, week, day, onSaved }: Props) {
  const { agent } = member;
  const { query, apply, params } = useRoster(week);
  const { shifts = [], members = [], queues = [] } = query.data ?? {};
  const { parts, leave, queue, text } = readDay(
    shifts,
    members.find((it) => it.agent === agent) ?? member,
    day,
  );
  const routed = useQuery("GET /v1/centre", {}, ONCE).data?.queues ?? [];
  const names = new Set([...queues.map((it) => it.queue), ...routed.map((it) => it.name)]);
  const [kind, setKind] = useState(leave ? "leave" : "shifts");
  const [fault, setFault] = useState<Refusal>();
  const removal = useAction();
  const target = { ...params, agent, day };
  useLayoutEffect(
    () => document.querySelector<HTMLElement>("dialog [aria-invalid=true]")?.focus(),
    [fault],
  );

  const finish = async (change: Promise<unknown>) => {
    await apply(change);
    onSaved();
    closeDialog();
  };
  const save = ({ text, has, data }: Values) => {
    const ends = data.getAll("to");
    const parts = data
      .getAll("from")
      .map((from, index) => ({ from: `${from}`, to: `${ends[index]}` }));
    const shift = { queue: text("queue"), parts, is_exception: has("is_exception") };
    return finish(
      kind === "leave"
        ? request("PUT /v1/leave/{agent}/{day}", target, parts[0])
        : request("PUT /v1/shifts/{agent}/{day}", target, shift),
    ).catch((error: Refusal) => {
      setFault(error);
      if (!/(from|to)$/.test(error.fields?.[0] ?? "")) throw error;
    });
  };
  const remove = () =>
    finish(request(`DELETE /v1/${kind as "leave" | "shifts"}/{agent}/{day}`, target));
  const period = (type: "date" | "time", path: string, values: string[]) =>
    [t("From"), t("Until")].map((label, index) => {
      const name = index ? "to" : "from";
      const isWrong = fault?.fields?.[0] === path + name;
      return (
        <label key={name} class="field">
          <span>{label}</span>
          <input
            class="input"
            type={type as "date"}
            name={name}
            defaultValue={values[index]}
            aria-invalid={isWrong}
            required
          />
          {isWrong && (
            <span class="small toned danger" role="alert">
              {serverText(fault.message, (key) =>
                key === path + name ? label : undefined,
              ).replace(path + name, label)}
            </span>
          )}
        </label>
      );
    });

  return (
    <FormDialog
      title={`${member.name}, ${dayName(day)}`}
      submit={t("Save")}
      staysOpen
      onSubmit={save}
    >
      <div class="row">
        <Segmented
          label={t("Sections")}
          options={{ shifts: t("Shift"), leave: t("On leave") }}
          value={kind}
          onChange={setKind}
        />
        <span class="muted grow">{t("Planned: {0}", text)}</span>
        {(kind === "leave" ? leave : queue) && (
          <Button kind="danger" disabled={removal.isBusy} onClick={() => removal.run(remove)}>
            {t("Remove")}
          </Button>
        )}
      </div>
      {kind === "leave" ? (
        <div key={kind} class="stack">
          <div class="halves">{period("date", "", [leave?.from ?? day, leave?.to ?? day])}</div>
          <p class="muted">{t("Shifts on these days are removed, unless they have begun.")}</p>
        </div>
      ) : (
        <div key={kind} class="stack shift">
          <Entries
            label={member.time_zone}
            add={t("Add hours after a break")}
            initial={queue ? parts : [["09:00", "17:00"]]}
          >
            {(part, index) => period("time", `parts[${index}].`, part ?? [])}
          </Entries>
          <Choice
            label={t("Queue")}
            name="queue"
            value={queue ?? ""}
            options={[...names].map((id) => [id, queueName(id)])}
          />
          {fault?.reason === "ROSTER_RULE" && (
            <Check label={t("Make an exception")} name="is_exception" />
          )}
        </div>
      )}
      <Failure error={removal.error} />
    </FormDialog>
  );
}
