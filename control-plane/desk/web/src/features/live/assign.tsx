// Gives a waiting customer to an agent.
import { Button, dialog } from "ui";
import type { Agent } from "voxmesh";
import { can, me, refreshOperations, request } from "../../platform/api";
import { FormDialog, type Values } from "../../platform/form";
import { describeAssignFailure } from "../../records/tickets/names";
import { currentAgent } from "../../records/tickets/phone";
import { readTarget, TargetField } from "../../records/tickets/targets";
import { t } from "../settings/language";
import type { Customer } from "./customers";

interface AssignProps {
  customer: Customer;
  socket?: Agent;
  label?: string;
}

export const canAssign = ({ group, offeredTo }: Customer, socket?: Agent) =>
  group === "voice" ? Boolean(socket) && !offeredTo : can("conversations");

async function assignCall(ticket: string, agent: string, socket?: Agent) {
  const own = agent === me.value?.user?.id ? currentAgent() : undefined;
  if (own && own.state?.status !== "available") await own.setStatus("available");
  await socket?.assign(ticket, agent);
}

export function AssignButton({ customer, socket, label = t("Assign") }: AssignProps) {
  const { id, name, group } = customer;
  const isCall = group === "voice";
  const assign = async (values: Values) => {
    if (!values.text("target")) throw new Error(t("Choose an agent."));
    const { agent } = readTarget(values) as { agent: string };
    if (isCall)
      await assignCall(id, agent, socket).catch((error) => {
        throw new Error(describeAssignFailure(error));
      });
    else await request("PATCH /v1/conversations/{id}", { id }, { agent, expected_agent: "" });
    refreshOperations("GET /v1/live", "GET /v1/live/waiting");
  };
  const form = (
    <FormDialog title={t("Assign {0}", name)} submit={t("Assign")} onSubmit={assign}>
      <TargetField
        isAssignment
        isCall={isCall}
        isChat={!customer.isDeferred && !isCall}
        except={null}
      />
    </FormDialog>
  );
  return (
    <Button kind="link" label={t("Assign {0}", name)} onClick={() => dialog.set(form)}>
      {label}
    </Button>
  );
}
