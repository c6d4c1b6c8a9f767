// What the phone has to tell the agent, above its controls.

import { useEffect, useState } from "preact/hooks";
import { Button, type Children, Icon, type Tone, useNow } from "ui";
import { LIVE } from "ui/query";
import type { Agent, AgentState, Item } from "voxmesh";
import { can, useQuery, useUserNames } from "../../platform/api";
import { nearMoment } from "../../platform/format";
import { t } from "../../platform/language";
import { serverText, useServerText } from "../../platform/language/server";
import { causeOfStatus } from "../../records/tickets/failures";
import { callIdOf, consultationOf, customerOf } from "../../records/tickets/items";
import { describeError, describeFailure, outageOf, statusOf } from "../../records/tickets/names";
import { command, dispatch, liveCallOf, usePhoneState } from "../../records/tickets/phone";
import type { Transfer } from "../../records/tickets/state";

/** The mesh rings the number for 30 s. */
const TRANSFER_WATCH_MS = 45_000;
const RECORD_DELAY_MS = 30_000;
/** The `since` of the last status whose notice the agent has closed. */
const STATUS_SEEN_KEY = "status-seen";

interface NoticeProps {
  tone: Tone;
  text: string;
  onClose?: () => void;
  children?: Children;
}

const Notice = ({ tone, text, onClose, children }: NoticeProps) => (
  <div class={`notice row ${tone}`} role={tone === "danger" ? "alert" : "status"}>
    <Icon name={tone === "busy" ? "keys" : "alert"} />
    <p>{text}</p>
    {children}
    {onClose && (
      <Button kind="quiet square push" icon="close" label={t("Close")} onClick={onClose} />
    )}
  </div>
);

export function watchTransfer(item: Item, number: string) {
  const transfer = { ticket: item.ticket, callId: callIdOf(item), number, at: Date.now() };
  dispatch({ type: "transfer", transfer });
}

/** A transfer to a number has failed if its caller has a ticket again. */
function TransferNotice({ transfer, items }: { transfer: Transfer; items: Item[] }) {
  const { ticket, callId, hasFailed } = transfer;
  const isWatched = useNow() < transfer.at + TRANSFER_WATCH_MS && !hasFailed;
  const record = useQuery("GET /v1/calls/{id}", isWatched ? { id: callId } : null, LIVE).data;
  const isBack =
    items.some((item) => item.ticket !== ticket && callIdOf(item) === callId) ||
    record?.call.tickets.some(
      ({ id, kind, result }) => id !== ticket && kind === "inbound" && !result,
    );
  useEffect(() => {
    if (isWatched && isBack)
      dispatch({ type: "transfer", transfer: { ...transfer, hasFailed: true } });
  }, [isBack]);
  return hasFailed ? <FailedTransferNotice transfer={transfer} /> : null;
}

/** The cause arrives with the mesh's record of the failed call, a moment after the caller. */
function FailedTransferNotice({ transfer }: { transfer: Transfer }) {
  const { callId, number, at, status } = transfer;
  const isAwaited = useNow() < at + TRANSFER_WATCH_MS + RECORD_DELAY_MS && !status;
  const params = isAwaited ? { id: callId } : null;
  const found = useQuery("GET /v1/calls/{id}/failed-transfer", params, LIVE).data?.status;
  useEffect(() => {
    if (found) dispatch({ type: "transfer", transfer: { ...transfer, status: found } });
  }, [found]);
  const sentences = [
    t("The transfer to {0} failed. The caller returned to the queue.", number),
    status ? describeFailure({ party: number, cause: causeOfStatus(status) }) : "",
  ];
  return (
    <Notice tone="warn" text={sentences.join(" ")} onClose={() => dispatch({ type: "transfer" })} />
  );
}

function ExtensionNotice({ agent, item }: { agent: Agent; item: Item }) {
  const { extension } = usePhoneState();
  const call = liveCallOf(agent);
  const guest = consultationOf(item);
  const answered = guest
    ? guest.state === "active" && "number" in guest.to && guest.to.number
    : item.dial === "active" && customerOf(item);
  if (!call || !extension || answered !== extension.number) return null;
  const forget = () => dispatch({ type: "extension" });
  const dial = async () => {
    call.sendDigits(extension.digits);
    forget();
  };
  return (
    <Notice
      tone="busy"
      text={t("The number has the extension {0}.", extension.digits)}
      onClose={forget}
    >
      <Button onClick={() => command(dial())}>{t("Dial it")}</Button>
    </Notice>
  );
}

function MicrophoneNotice({ agent }: { agent: Agent }) {
  const { phone } = agent;
  const error = (phone?.otherTab ?? phone)?.error;
  if (!phone || error?.code !== "no_microphone") return null;
  // A failure replaces the phone's error.
  const retry = () =>
    phone.otherTab ? command(phone.takeOver()) : phone.openMicrophone().catch(() => {});
  const advice = liveCallOf(agent)
    ? ""
    : t("To take only chats and e-mail, an administrator sets your “Calls at a time” to 0.");
  return (
    <Notice tone="danger" text={`${describeError(error)} ${advice}`.trim()}>
      <Button onClick={retry}>{t("Try again")}</Button>
      {advice && can("admin") && (
        <a class="button" href="/settings">
          {t("Users")}
        </a>
      )}
    </Notice>
  );
}

function OutageNotice({ agent }: { agent: Agent }) {
  useServerText();
  const error = outageOf(agent);
  if (!error) return null;
  const sentences = [
    t("The phone is not connected, so no call can reach you."),
    // It may be English, so it keeps its own direction.
    `\u2068${serverText(error.message)}\u2069`,
    t("An administrator can find the cause in Settings, Health."),
  ];
  return <Notice tone="danger" text={sentences.join(" ")} />;
}

function FailedOffersNotice({ count }: { count: number }) {
  const [closedAt, setClosedAt] = useState(0);
  if (count === closedAt) return null;
  const text = t(
    "Calls that did not reach your phone: {0}. Check your network, and close programs that keep this computer busy.",
    count,
  );
  return <Notice tone="warn" text={text} onClose={() => setClosedAt(count)} />;
}

/** It outlasts that status, which missed offers may end before the agent is back. */
function StatusNotice({ state }: { state?: AgentState }) {
  const [change, setChange] = useState<AgentState>();
  useEffect(() => {
    if (state?.set_by && localStorage.getItem(STATUS_SEEN_KEY) !== `${state.since}`)
      setChange(state);
  }, [state?.set_by, state?.since]);
  const close = () => {
    localStorage.setItem(STATUS_SEEN_KEY, `${change?.since}`);
    setChange(undefined);
  };
  return change ? <StatusChange change={change} onClose={close} /> : null;
}

function StatusChange({ change, onClose }: { change: AgentState; onClose: () => void }) {
  const name = useUserNames()(change.set_by ?? "");
  const { word } = statusOf(change);
  const text = t("{0} set your status to {1} ({2}).", name, word, nearMoment(change.since));
  return <Notice tone="warn" text={text} onClose={onClose} />;
}

export function Notices({ agent, item }: { agent?: Agent; item?: Item }) {
  useServerText();
  const { refusal, emergencyFailure, transfer } = usePhoneState();
  const error = agent?.phone?.error;
  const failures = agent?.state?.phone_failures;
  const isRepeated = error && refusal === describeError(error);
  return (
    <>
      {emergencyFailure && (
        <Notice
          tone="danger"
          text={emergencyFailure}
          onClose={() => dispatch({ type: "emergency failure" })}
        />
      )}
      {agent && <MicrophoneNotice agent={agent} />}
      {agent && <OutageNotice agent={agent} />}
      {agent && <StatusNotice state={agent.state} />}
      {failures && !outageOf(agent) ? <FailedOffersNotice count={failures} /> : null}
      {refusal && !isRepeated && (
        <Notice
          tone="danger"
          text={serverText(refusal)}
          onClose={() => dispatch({ type: "refusal", message: "" })}
        />
      )}
      {transfer && <TransferNotice transfer={transfer} items={agent?.state?.items ?? []} />}
      {agent && item && <ExtensionNotice agent={agent} item={item} />}
    </>
  );
}
