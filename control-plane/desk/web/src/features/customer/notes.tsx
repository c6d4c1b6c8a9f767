// The note on a call or a contact, the call's outcome, and the wrap-up.

import { useLayoutEffect, useState } from "preact/hooks";
import { Button, Callout, Select, useNow } from "ui";
import { useAction } from "ui/query";
import type { Agent, Item } from "voxmesh";
import { can, me, type Schemas, useSettings, useUserNames } from "../../platform/api";
import { duration } from "../../platform/format";
import { isEnter } from "../../platform/keys";
import { t } from "../../platform/language";
import { presetOptions } from "../../platform/language/presets";
import { Failure } from "../../platform/page";
import { isWrappingUp } from "../../records/tickets/items";
import { chooseOutcome, finishWrapUp, useOutcome } from "../../records/tickets/outcomes";
import { command } from "../../records/tickets/phone";
import { SummaryButton } from "../knowledge/assist";
import { appendToDraft, editDraft, keyOf, openDraft, saveDraft, useDraft } from "./drafts";

/** Returns the ticket of a call whose outcome this user may set: the own, or for a supervisor the last. */
export function editableTicket({ tickets }: Schemas["Call"]): Schemas["Ticket"] | undefined {
  const handled = tickets.filter(({ agent, kind }) => agent && kind !== "consultation");
  const own = handled.findLast(({ agent }) => agent === me.value?.user?.id);
  return own ?? (can("supervise") ? handled.at(-1) : undefined);
}

function OutcomeSelect(props: { ticket: string; callId: string; saved: string }) {
  const { ticket, callId, saved } = props;
  const dispositions = useSettings()?.dispositions ?? [];
  const { unsaved, error } = useOutcome(ticket);
  // The record shows an outcome only some time after it was sent.
  const [sent, setSent] = useState<string>();
  useLayoutEffect(() => void (unsaved !== undefined && setSent(unsaved)), [unsaved]);
  useLayoutEffect(() => void (unsaved === undefined && setSent(undefined)), [saved]);
  return (
    <Select
      label={t("Outcome")}
      // Desk can change an outcome, but not remove it.
      options={{ ...(!saved && { "": t("No outcome") }), ...presetOptions(dispositions) }}
      value={unsaved ?? (error ? saved : (sent ?? saved))}
      onChange={(code) => chooseOutcome(ticket, callId, code)}
    />
  );
}

interface ComposerProps {
  contactId?: string | null;
  callId?: string;
  /** The call that the note is about, if that is another. */
  noteCallId?: string;
  call?: Schemas["Call"];
  /** The ticket whose outcome can be chosen. */
  ticket?: string;
  agent?: Agent;
  item?: Item;
  hasTranscript?: boolean;
  onDone?: () => void;
}

export function Composer(props: ComposerProps) {
  const { contactId, callId, call, ticket, agent, item, hasTranscript, onDone } = props;
  const subject = { contactId, callId: props.noteCallId ?? callId, ticket: item?.ticket };
  const key = keyOf(subject);
  const { text = "", isOverdue } = useDraft(subject) ?? {};
  const outcome = useOutcome(ticket ?? "");
  const recorded = call?.tickets.find(({ id }) => id === ticket);
  const userName = useUserNames();
  const action = useAction();
  const save = () => action.run(() => saveDraft(key));
  useLayoutEffect(() => openDraft(key), [key]);
  const canFinish = agent && item && isWrappingUp(item);
  useNow();
  const leftMs = agent && item?.until ? item.until - agent.now() : 0;
  if (!can("notes")) return null;
  return (
    <div class="composer">
      <textarea
        rows={2}
        dir="auto"
        aria-label={t("Internal note")}
        placeholder={t("Internal note")}
        disabled={!key}
        value={text}
        onInput={(event) => editDraft(subject, event.currentTarget.value)}
        onKeyDown={(event) => isEnter(event) && (event.ctrlKey || event.metaKey) && save()}
      />
      {isOverdue && (
        <div role="status">
          <Callout tone="warn">
            {t(
              "Not saved yet, because desk does not respond. This tab keeps the note, and tries again.",
            )}
          </Callout>
        </div>
      )}
      <Failure error={action.error ?? outcome.error} />
      <div class="row wrap end">
        {item?.state === "wrap_up" && (
          <span class="small muted num">{t("Wrap-up ends in {0}", duration(leftMs))}</span>
        )}
        {callId && hasTranscript && (
          <SummaryButton id={callId} onDraft={(draft) => appendToDraft(subject, draft)} />
        )}
        <span class="push" />
        {!item && outcome.unsaved !== undefined && (
          <span class="small muted">{t("Not saved yet")}</span>
        )}
        {!item && recorded?.agent && recorded.agent !== me.value?.user?.id && (
          <span class="small muted">{t("Outcome of {0}", userName(recorded.agent))}</span>
        )}
        {ticket && (
          <OutcomeSelect
            key={ticket}
            ticket={ticket}
            callId={callId ?? ""}
            saved={recorded?.disposition ?? ""}
          />
        )}
        <Button
          kind={canFinish ? "" : "primary"}
          disabled={!text.trim() || action.isBusy}
          onClick={save}
        >
          {action.isBusy ? t("Saving") : t("Save note")}
        </Button>
        {canFinish && (
          <Button
            kind="primary"
            icon="check"
            onClick={() => {
              save();
              command(finishWrapUp(agent, item).then(onDone));
            }}
          >
            {t("Done")}
          </Button>
        )}
      </div>
    </div>
  );
}
