// A case's fields, approvals and history.

import { useState } from "preact/hooks";
import { Button, dialog, Icon, Properties, Select, Status } from "ui";
import { useAction } from "ui/query";
import { can, request, type Schemas, useQuery } from "../../platform/api";
import { Field, FormDialog } from "../../platform/form";
import { initials, moment } from "../../platform/format";
import { t } from "../../platform/language";
import { presetName } from "../../platform/language/presets";
import { serverText, useServerText } from "../../platform/language/server";
import { isTooLong, LengthNotice } from "../../platform/length";
import { Linked } from "../../platform/linked";
import { Failure } from "../../platform/page";
import { useAuthorNames } from "../conversations/authors";
import { namesById } from "../conversations/labels";
import { TimeDialog } from "../conversations/time";
import { CaseFields, deadlineOf, readFields, statusName, useCaseTypes } from "./forms";

const DAY_MS = 86_400_000;

type File = Schemas["CaseFile"];

function History({ events }: { events: File["history"] }) {
  useServerText();
  const nameOf = useAuthorNames();
  const describe = ({ kind, author, text }: Schemas["CaseEvent"]) =>
    ({
      created: t("Opened by {0}.", nameOf(author)),
      status: t("{0} set the status to {1}.", nameOf(author), statusName(text)),
      assigned: t("Assigned to {0}.", text ? nameOf(text) : t("Nobody")),
      approved: t("{0} approved: {1}", nameOf(author), text),
      rejected: t("{0} rejected: {1}", nameOf(author), text),
      overdue: t("A deadline was missed."),
      flow_failed: t("A flow stopped: {0}", kind === "flow_failed" ? serverText(text) : ""),
      note: text,
    })[kind];
  return events.map((event, index) =>
    event.kind === "note" ? (
      <li key={event.at + index} class="turn">
        <span class="avatar busy">
          {event.author === "bot" ? <Icon name="bolt" /> : initials(nameOf(event.author))}
        </span>
        <div>
          <div class="row">
            <b>{nameOf(event.author)}</b>
            <time class="small muted">{moment(event.at)}</time>
          </div>
          <p class="lines" dir="auto">
            <Linked text={event.text} />
          </p>
        </div>
      </li>
    ) : (
      <li key={event.at + index} class="system small muted">
        {describe(event)} <time>{moment(event.at)}</time>
      </li>
    ),
  );
}

function Approval({ id, approval }: { id: string; approval: Schemas["Approval"] }) {
  const action = useAction();
  const decide = (is_approved: boolean) =>
    action.run(() =>
      request(
        "POST /v1/cases/{id}/approvals/{approval}",
        { id, approval: approval.id },
        { is_approved },
      ),
    );
  return (
    <div class="row parties">
      <b dir="auto">{approval.text}</b>
      {can("supervise") ? (
        <>
          <Button
            kind="primary push"
            icon="check"
            disabled={action.isBusy}
            onClick={() => decide(true)}
          >
            {t("Approve")}
          </Button>
          <Button disabled={action.isBusy} onClick={() => decide(false)}>
            {t("Reject")}
          </Button>
        </>
      ) : (
        <span class="push muted">{t("A supervisor decides this.")}</span>
      )}
      <Failure error={action.error} />
    </div>
  );
}

export function CaseFile({ file }: { file: File }) {
  const { id, type, status, assignee, subject, resolve_by } = file.case;
  const kind = useCaseTypes()[type];
  const colleagues = useQuery("GET /v1/colleagues", {}).data?.items ?? [];
  const [note, setNote] = useState("");
  const action = useAction();
  const setting = useAction();
  const change = (body: object) => request("PATCH /v1/cases/{id}", { id }, body);
  const names = [...new Set([...(kind?.fields ?? []), ...Object.keys(file.fields)])];
  const statuses = ["open", ...(kind?.statuses ?? []), "pending", "resolved"];
  const deadline = deadlineOf(file.case);
  const edit = (
    <FormDialog
      title={t("Edit")}
      submit={t("Save")}
      onSubmit={(values) =>
        change({
          subject: values.text("subject"),
          fields: readFields(names, values),
          version: file.version,
        })
      }
    >
      <Field label={t("Title")} name="subject" value={subject} required />
      <CaseFields names={names} values={file.fields} />
    </FormDialog>
  );
  const due = (
    <TimeDialog
      title={t("Case")}
      submit={t("Save")}
      label={t("Resolve by")}
      proposal={resolve_by ?? Date.now() + DAY_MS}
      onChoose={(resolve_by) => change({ resolve_by })}
    />
  );
  const dueText = resolve_by === null ? t("Choose a time…") : moment(resolve_by);
  const controls = {
    [t("Status")]: (
      <Select
        label={t("Status")}
        options={Object.fromEntries(statuses.map((name) => [name, statusName(name)]))}
        value={status}
        onChange={(status) => setting.run(() => change({ status }))}
      />
    ),
    [t("Assignee")]: (
      <Select
        label={t("Assignee")}
        options={{ "": t("Nobody"), ...namesById(colleagues) }}
        value={assignee ?? ""}
        onChange={(assignee) => setting.run(() => change({ assignee }))}
      />
    ),
    [t("Resolve by")]: status !== "resolved" && (
      <Button
        icon="calendar"
        label={`${t("Resolve by")}: ${dueText}`}
        onClick={() => dialog.set(due)}
      >
        {dueText}
      </Button>
    ),
  };
  const facts = {
    [t("Type")]: kind?.title ?? type,
    [t("Deadline")]: deadline && <Status {...deadline} />,
    ...Object.fromEntries(
      names.map((name) => [
        `${presetName(name)} `,
        file.fields[name] && <bdi key={name}>{file.fields[name]}</bdi>,
      ]),
    ),
  };
  return (
    <>
      <Properties class="context" of={controls} />
      <Failure error={setting.error} />
      <Properties class="context" of={facts} />
      {file.approvals.map((approval) => (
        <Approval key={approval.id} id={id} approval={approval} />
      ))}
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls */}
      <ol class="log" tabIndex={0} aria-label={t("History")}>
        <History events={file.history} />
      </ol>
      <div class="composer">
        <textarea
          rows={2}
          dir="auto"
          aria-label={t("Note on the case")}
          placeholder={t("Note on the case")}
          value={note}
          onInput={(event) => setNote(event.currentTarget.value)}
        />
        <LengthNotice text={note} />
        <Failure error={action.error} />
        <div class="row">
          <Button icon="note" onClick={() => dialog.set(edit)}>
            {t("Edit")}
          </Button>
          <Button
            kind="primary push"
            disabled={!note.trim() || isTooLong(note) || action.isBusy}
            onClick={() => action.run(() => change({ note }).then(() => setNote("")))}
          >
            {t("Save note")}
          </Button>
        </div>
      </div>
    </>
  );
}
