// One change for all selected conversations, and its result.
import { useLayoutEffect } from "preact/hooks";
import { Button, dialog, Icon, type IconName, Store, useStore } from "ui";
import { Problem, useAction } from "ui/query";
import { me, onUserChange, request, type Schemas } from "../../platform/api";
import { FormDialog } from "../../platform/form";
import { t } from "../../platform/language";
import { Menu, MenuItem } from "../../platform/menu";
import { Failure } from "../../platform/page";
import { useLabels } from "../../records/conversations/labels";
import { type Conversation, ownerOf, PRIORITIES, titleOf } from "../../records/conversations/names";
import { readTarget, TargetField } from "../../records/tickets/targets";
import { confirmSpam } from "./actions";
import type { Change } from "./changes";
import { SELECTED_MAX, selectAll, selection } from "./selection";
import { SnoozeChoices } from "./snooze";
import { conversationAddress, type List } from "./views";

interface Result {
  items: (Schemas["BulkResult"] & { title: string })[];
  isUndo?: boolean;
}

/** It outlasts the list, because the mistake may show only in another view. */
const lastResult = new Store<Result | undefined>(undefined);
onUserChange(() => lastResult.set(undefined));

async function changeAll(selected: Conversation[], change: Change): Promise<Result> {
  // A conversation that a colleague has taken since it was selected is refused, even to a supervisor.
  const [owner, ...others] = new Set(selected.map((each) => ownerOf(each) ?? ""));
  const isRouting = change.status || change.agent || change.queue;
  const expected_agent = isRouting && others.length === 0 ? owner : undefined;
  const body = { ids: selected.map(({ id }) => id), change: { ...change, expected_agent } };
  const { items } = await request("POST /v1/conversation-changes", {}, body);
  const titles = new Map(selected.map((each) => [each.id, titleOf(each)]));
  return { items: items.map((item) => ({ ...item, title: titles.get(item.id) ?? "" })) };
}

async function undoAll(changed: Result["items"]) {
  const undo_ids = changed.flatMap(({ undo_id }) => undo_id ?? []);
  const { items } = await request("POST /v1/conversation-changes/undo", {}, { undo_ids });
  lastResult.set({
    items: changed.map((each, index) => ({ ...each, ...items[index] })),
    isUndo: true,
  });
}

function Outcome({ result: { items, isUndo }, list }: { result: Result; list: List }) {
  const changed = items.filter(({ reason }) => !reason);
  const refused = items.filter(({ reason }) => reason);
  const action = useAction();
  const onClose = () => lastResult.set(undefined);
  const causes = new Map(refused.map(({ detail, reason }) => [detail ?? "", reason ?? ""]));
  return (
    <div class="bulk stack tight">
      <div class="row">
        <b class="grow">
          {isUndo
            ? t("Undone: {0} of {1}", changed.length, items.length)
            : t("Changed: {0} of {1}", changed.length, items.length)}
        </b>
        {!isUndo && changed.length > 0 && (
          <Button
            icon="undo"
            disabled={action.isBusy}
            onClick={() => action.run(() => undoAll(changed))}
          >
            {t("Undo")}
          </Button>
        )}
        <Button kind="quiet square" icon="close" label={t("Close")} onClick={onClose} />
      </div>
      <Failure error={action.error} />
      {[...causes].map(([detail, reason]) => (
        <div key={detail} class="stack tight">
          <Failure error={new Problem(409, detail, "", reason)} />
          {refused
            .filter((each) => each.detail === detail)
            .map(({ id, title }) => (
              <a key={id} class="truncate" dir="auto" href={conversationAddress(id, list)}>
                {title}
              </a>
            ))}
        </div>
      ))}
    </div>
  );
}

function LabelItems(props: { selected: Conversation[]; onChoose: (change: Change) => void }) {
  const labels = useLabels();
  const used = labels.filter(({ id }) => props.selected.some((each) => each.labels.includes(id)));
  const group = (key: "add_labels" | "remove_labels", title: string, shown: typeof labels) =>
    shown.length > 0 && (
      <>
        <p>{title}</p>
        {shown.map(({ id, name }) => (
          <MenuItem
            key={id}
            icon={key === "add_labels" ? "plus" : "close"}
            onClick={() => props.onChoose({ [key]: [id] })}
          >
            <bdi class="truncate">{name}</bdi>
          </MenuItem>
        ))}
      </>
    );
  return (
    <>
      {labels.length === 0 && (
        <p>{t("There are no labels yet. Supervisors add them in the inbox, beside Labels.")}</p>
      )}
      {group("add_labels", t("Add labels"), labels)}
      {group("remove_labels", t("Remove labels"), used)}
    </>
  );
}

/** Give it the list as its key. */
export function BulkBar({ list }: { list: List }) {
  const selected = useStore(selection);
  const result = useStore(lastResult);
  const action = useAction();
  const disabled = action.isBusy;
  useLayoutEffect(() => () => selection.set([]), []);
  const apply = (change: Change) =>
    action.run(async () => {
      const applied = selection.value;
      lastResult.set(await changeAll(applied, change));
      selection.set(selection.value.filter((each) => !applied.includes(each)));
    });
  const transfer = (
    <FormDialog
      title={t("Transfer")}
      submit={t("Transfer")}
      onSubmit={async (values) => void apply(readTarget(values))}
    >
      <TargetField except={null} />
    </FormDialog>
  );
  const button = (icon: IconName, label: string, onClick: () => void, kind = "") => (
    <Button kind={`square ${kind}`} {...{ icon, label, disabled, onClick }} />
  );
  const menu = (icon: IconName, label: string) =>
    ({
      kind: "button square",
      place: "up",
      button: <Icon name={icon} />,
      label,
      disabled,
    }) as const;
  return (
    <>
      {selected.length > 0 && (
        <fieldset class="bulk stack tight" aria-label={t("Bulk actions")}>
          <div class="row">
            <b class="grow" role="status">
              {t("Selected: {0}", selected.length)}
            </b>
            {selected.length < SELECTED_MAX && (
              <Button kind="link select-all" onClick={() => action.run(() => selectAll(list))}>
                {t("Select all")}
              </Button>
            )}
            <Button
              kind="quiet square deselect"
              icon="close"
              label={t("Clear the selection")}
              onClick={() => selection.set([])}
            />
          </div>
          <div class="row buttons">
            {button("user", t("Take"), () => apply({ agent: me.value?.user?.id }), "take")}
            {button("forward", t("Transfer"), () => dialog.set(transfer))}
            <Menu {...menu("tag", t("Labels"))}>
              <LabelItems selected={selected} onChoose={apply} />
            </Menu>
            <Menu {...menu("bars", t("Priority"))}>
              {Object.entries(PRIORITIES).map(([priority, name]) => (
                <MenuItem key={priority} onClick={() => apply({ priority } as Change)}>
                  {name}
                </MenuItem>
              ))}
            </Menu>
            <Menu class="snooze" {...menu("snooze", t("Snooze"))}>
              <SnoozeChoices onChoose={apply} />
            </Menu>
            {button("check", t("Resolve"), () => apply({ status: "resolved" }), "resolve")}
            {button("ban", t("Mark as spam"), () => confirmSpam(apply))}
          </div>
          <Failure error={action.error} />
        </fieldset>
      )}
      <div role="status">{result && <Outcome result={result} list={list} />}</div>
    </>
  );
}
