// What uses a calendar, and applying one to the queues that have none.

import { Button, Callout, Card, dialog } from "ui";
import { can } from "../../../platform/api";
import { Check, FormDialog, type Values } from "../../../platform/form";
import { displayName, queueName } from "../../../platform/names";
import { editHref } from "../collection";
import { backendOf } from "../editor/backends";
import { convert, refreshLists } from "../editor/draft";
import { asList, asValues } from "../form/shape";
import { useTelephony } from "../form/sources";
import { t } from "../language";
import type { TelephonyObject } from "./list";

export const useQueues = () =>
  (useTelephony().data?.objects.filter(({ kind }) => kind === "queue") ?? []) as TelephonyObject[];

const hasHours = ({ calendar, steps }: TelephonyObject["values"]) => {
  const all = asList(steps);
  return calendar || (all.length > 0 && all.every((step) => asValues(step).calendar));
};

/** Returns the names of the queues that are always open, and that the user may change. */
export const useQueuesWithoutHours = () =>
  useQueues().flatMap(({ name, values, set }) =>
    hasHours(values) || set || !can("admin") ? [] : name,
  );

export function ApplyDialog({ calendar, queues }: { calendar: string; queues: string[] }) {
  const apply = async ({ has }: Values) => {
    for (const name of queues.filter(has)) {
      const backend = backendOf("queue", name);
      const { stored } = await backend.find(name);
      if (!stored) continue;
      const { values } = await convert(stored.text);
      const { text } = await convert(stored.text, { ...values, calendar });
      await backend.put(name, { text, version: stored.version, dry_run: false });
    }
  };
  return (
    <FormDialog
      title={t("Apply {0} to queues", displayName("calendar", calendar))}
      submit={t("Apply")}
      onSubmit={(values) => apply(values).finally(refreshLists)}
    >
      <p>
        {t(
          "These queues are always open, for calls and for chats. Choose those that should follow the hours.",
        )}
      </p>
      <div class="stack tight">
        {queues.map((name) => (
          <Check key={name} label={queueName(name)} name={name} checked />
        ))}
      </div>
    </FormDialog>
  );
}

function User({ id }: { id: string }) {
  const [kind = "", name = ""] = id.split("/");
  const [title, text, href] = {
    queue: [t("Queue"), queueName(name), `/settings/queues${editHref(kind, name)}`],
    menu: [t("Phone menu"), displayName(kind, name), `/menus${editHref(kind, name)}`],
  }[kind] ?? [t("Settings"), t("Case types"), "/settings/cases"];
  return (
    <li class="row">
      <span class="grow secondary">{title}</span>
      {can("admin") ? <a href={href}>{text}</a> : text}
    </li>
  );
}

export function UsedBy({ calendar }: { calendar: string }) {
  const objects = useTelephony().data?.objects;
  const users = objects?.find((it) => it.kind === "calendar" && it.name === calendar)?.used_by;
  const queues = useQueuesWithoutHours();
  const apply = queues.length > 0 && (
    <Button onClick={() => dialog.set(<ApplyDialog {...{ calendar, queues }} />)}>
      {t("Apply to queues…")}
    </Button>
  );
  return (
    <Card title={t("Used by")} tools={apply}>
      {users?.length === 0 && (
        <Callout tone="warn">{t("Nothing uses these hours yet, so they have no effect.")}</Callout>
      )}
      <ul class="results">
        {users?.map((id) => (
          <User key={id} id={id} />
        ))}
      </ul>
    </Card>
  );
}
