// Who has got an e-mail, and who has not.

import { type State, Status } from "ui";
import type { Schemas } from "../../platform/api";
import { t } from "../../platform/language";
import { ServerText } from "../../platform/language/server";

type Message = Schemas["MessageView"];

function stateOf(status: Schemas["MessageStatus"]): State {
  const states: Record<Schemas["MessageStatus"], State> = {
    queued: { tone: "busy", word: t("Sending") },
    sending: { tone: "busy", word: t("Sending") },
    sent: { tone: "idle", word: t("Sent") },
    delivered: { tone: "ok", word: t("Delivered") },
    read: { tone: "ok", word: t("Read") },
    unknown: { tone: "warn", word: t("Perhaps not sent") },
    failed: { tone: "danger", word: t("Not delivered") },
  };
  return states[status];
}

const hasFailed = ({ status }: Pick<Message, "status">) =>
  status === "failed" || status === "unknown";

/** A chat's reply that the visitor has read needs no e-mail any more. */
export const hasMailProblem = ({ status, deliveries }: Message) =>
  status !== "read" && deliveries.some(({ problem }) => problem);

export const maySendAgain = (message: Message) =>
  hasFailed(message) || (!!message.mail && message.deliveries.some(hasFailed));

export function MessageStatus({ message }: { message: Message }) {
  const { status, deliveries } = message;
  if (hasMailProblem(message) && deliveries.some(({ status }) => status === "sent"))
    return <Status tone="warn" word={t("Partly delivered")} />;
  return status && <Status {...stateOf(status)} />;
}

/** An outsourced agent gets no addresses. */
export const Deliveries = ({ message }: { message: Message }) => (
  <ul class="deliveries small" aria-label={t("E-mail|medium")}>
    {message.deliveries.map(({ address, status, problem }, index) => (
      <li key={address + index}>
        <bdi>{address || t("E-mail|medium")}</bdi>
        <Status {...stateOf(status)} />
        {problem && (
          <span class="secondary" dir="auto">
            <ServerText text={problem} />
          </span>
        )}
      </li>
    ))}
  </ul>
);
