// The dialogs that call a number, transfer a call and consult.
import { useState } from "preact/hooks";
import { dialog } from "ui";
import type { Agent, Item } from "voxmesh";
import { can, me, request } from "../../platform/api";
import { Check, Field, FormDialog, type Values } from "../../platform/form";
import { t } from "../../platform/language";
import {
  type Destination,
  placeCall,
  prepareCall,
  readNumber,
} from "../../records/tickets/dialling";
import { callIfAllowed } from "../../records/tickets/do-not-call";
import { callIdOf, contactOf, isTestCall } from "../../records/tickets/items";
import { describeError } from "../../records/tickets/names";
import { literalNumber, shortCode } from "../../records/tickets/numbers";
import {
  HandoverField,
  readTarget,
  type Target,
  TargetField,
  useTargets,
} from "../../records/tickets/targets";
import { appendToDraft, keyOf, saveDraft } from "../customer/drafts";
import { EmergencyNotice } from "./emergency";
import { watchTransfer } from "./notices";

/**
 * Reads the field `number`. If that fails, it offers to dial the digits as they are, as the trunk
 * may know numbers that desk does not.
 */
function useNumberField(allowsDirect: boolean) {
  const [literal, setLiteral] = useState<string>();
  const read = async ({ text, has }: Values): Promise<Destination> => {
    const typed = text("number");
    const code = allowsDirect && shortCode(typed);
    if (code) return { number: code };
    const digits = literalNumber(typed);
    if (digits && digits === literal && has("literal")) return { number: digits };
    const opened = dialog.value;
    const destination = await readNumber(typed).catch((error) => {
      const isDiallable = allowsDirect || digits?.startsWith("+");
      setLiteral(isDiallable && error.reason !== "AMBIGUOUS_NUMBER" ? digits : undefined);
      throw error;
    });
    if (dialog.value !== opened) throw new DOMException("The dialog was closed.", "AbortError");
    return destination;
  };
  const option = literal && (
    <Check
      key={literal}
      name="literal"
      label={
        literal.startsWith("+")
          ? t("Dial {0} anyway", literal)
          : t("Dial {0} directly, without a ticket", literal)
      }
    />
  );
  return { read, option };
}

export function DialDialog({ agent }: { agent: Agent }) {
  const { read, option } = useNumberField(true);
  const call = async (values: Values) =>
    placeCall(agent, await read(values)).catch((error) => {
      throw new Error(describeError(error));
    });
  return (
    <FormDialog title={t("Call a number")} submit={t("Call|verb")} onSubmit={call}>
      <Field label={t("Number")} name="number" type="tel" hint="+49 30 123456" required />
      {option}
      <EmergencyNotice />
    </FormDialog>
  );
}

interface TransferProps {
  agent: Agent;
  item: Item;
  how: "transfer" | "consult";
}

export function TransferDialog({ agent, item, how }: TransferProps) {
  const title = how === "consult" ? t("Consult") : t("Transfer");
  const mayDial = can("phone") && Boolean(me.value?.user?.rights.dial.length);
  const { read, option } = useNumberField(false);
  const { colleagues } = useTargets();
  const saveNote = ({ text }: Values) => {
    const note = text("note").trim();
    // The colleague sees it with whatever the agent has not saved. If desk is down, it is saved later.
    const subject = { contactId: contactOf(item), callId: callIdOf(item), ticket: item.ticket };
    if (note) appendToDraft(subject, note);
    saveDraft(keyOf(subject)).catch(() => {});
  };
  const connect = (to: Target) => {
    const colleague = colleagues.find(({ id }) => "agent" in to && id === to.agent);
    if (!colleague || colleague.takes_calls) return agent[how](item.ticket, to);
    // The router rings only agents.
    return request(
      "POST /v1/calls/{id}/help",
      { id: callIdOf(item) },
      { supervisor: colleague.id },
    );
  };
  const send = async (values: Values) => {
    if (!values.text("number").trim()) {
      await connect(readTarget(values));
      return saveNote(values);
    }
    const { number, extension } = await read(values);
    if (extension && how === "transfer")
      throw new Error(t("A transfer cannot dial the extension {0}. Consult instead.", extension));
    prepareCall({ number, extension });
    await callIfAllowed(number, async () => {
      await agent[how](item.ticket, { number });
      if (how === "transfer") watchTransfer(item, number);
      saveNote(values);
    });
  };
  return (
    <FormDialog title={title} submit={title} onSubmit={send}>
      <TargetField isCall how={how} />
      {mayDial && (
        <Field label={t("Or to a number")} name="number" type="tel" hint="+49 30 123456" />
      )}
      {option}
      {!isTestCall(item) && <HandoverField />}
    </FormDialog>
  );
}
