// What the pages of cases, conversations and contacts share.

import { useState } from "preact/hooks";
import { dialog, Select, type State } from "ui";
import { ONCE, SLOW } from "ui/query";
import { me, request, type Schemas, useQuery } from "../../platform/api";
import { Field, FormDialog, type Values } from "../../platform/form";
import { locale, t } from "../../platform/language";
import { presetName } from "../../platform/language/presets";

export type Case = Schemas["CaseSummary"];

export function useCaseTypes() {
  const types = Object.entries(useQuery("GET /v1/case-types", {}, 6 * SLOW).data?.types ?? {});
  return Object.fromEntries(types.map(([id, it]) => [id, { ...it, title: presetName(it.title) }]));
}

export function statusName(status: string): string {
  const names: Record<string, string> = {
    open: t("Open case"),
    pending: t("Waiting for the customer"),
    resolved: t("Resolved"),
  };
  return Object.hasOwn(names, status)
    ? (names[status] ?? "")
    : presetName(status.replace(/^./, (first) => first.toUpperCase()));
}

export function stateOfCase({ status, needs_approval }: Case): State {
  if (needs_approval) return { tone: "warn", word: t("Needs approval") };
  return {
    tone: status === "resolved" ? "ok" : status === "pending" ? "idle" : "busy",
    word: statusName(status),
  };
}

/** The next deadline, if one is running. */
export function deadlineOf({ respond_by, resolve_by, is_paused }: Case): State | undefined {
  const due = Math.min(respond_by ?? Infinity, resolve_by ?? Infinity);
  if (is_paused || due === Infinity) return undefined;
  const minutes = Math.round((due - Date.now()) / 60_000);
  const [size, unit] =
    Math.abs(minutes) < 90
      ? [1, "minute"]
      : Math.abs(minutes) < 2880
        ? [60, "hour"]
        : [1440, "day"];
  const when = new Intl.RelativeTimeFormat(locale).format(
    Math.round(minutes / size),
    unit as "day",
  );
  if (minutes < 0) return { tone: "danger", word: t("Was due {0}", when) };
  return {
    tone: minutes < 60 ? "warn" : "idle",
    word: due === respond_by ? t("Respond {0}", when) : t("Resolve {0}", when),
  };
}

export const CaseFields = ({
  names,
  values = {},
}: {
  names: string[];
  values?: Record<string, string>;
}) => (
  <>
    {names.map((name) => (
      <Field key={name} label={presetName(name)} name={`field ${name}`} value={values[name]} />
    ))}
  </>
);

export const readFields = (names: string[], { text }: Values) =>
  Object.fromEntries(names.map((name) => [name, text(`field ${name}`)]));

function CaseDialog({
  contact_id,
  link,
  subject,
}: {
  contact_id: string;
  link?: string;
  subject?: string;
}) {
  const types = useCaseTypes();
  const open = useQuery("GET /v1/cases", link ? { contact_id } : null, ONCE).data?.items ?? [];
  const [choice, setChoice] = useState("");
  const options = Object.fromEntries([
    ...open.map((each) => [`#${each.id}`, `#${each.number} ${each.subject}`]),
    ...Object.entries(types).map(([name, { title }]) => [name, t("New: {0}", title)]),
  ]);
  const chosen = choice || Object.keys(options)[0] || "";
  const type = types[chosen];
  const save = (values: Values) => {
    if (!type) return request("PATCH /v1/cases/{id}", { id: chosen.slice(1) }, { link });
    const fields = readFields(type.fields, values);
    const body = {
      contact_id,
      link,
      fields,
      type: chosen,
      subject: values.text("subject") || null,
      assignee: me.value?.user?.id,
    };
    return request("POST /v1/cases", {}, body);
  };
  return (
    <FormDialog
      title={link ? t("Add to a case") : t("New case")}
      submit={t("Save")}
      onSubmit={save}
    >
      <Select label={t("Case")} options={options} value={chosen} onChange={setChoice} />
      {type && <Field label={t("Title")} name="subject" value={subject} />}
      {type && <CaseFields names={type.fields} />}
    </FormDialog>
  );
}

export const openCaseDialog = (contactId: string, link?: string, subject?: string) =>
  dialog.set(<CaseDialog contact_id={contactId} link={link} subject={subject} />);
