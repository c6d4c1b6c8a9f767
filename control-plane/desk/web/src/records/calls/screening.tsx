// What the mesh found out about a caller, and the buttons that report, block and allow one.
import { useEffect, useRef, useState } from "preact/hooks";
import { Button, Callout } from "ui";
import { LIVE, ONCE, SLOW, useAction } from "ui/query";
import { can, request, type Schemas, useQuery } from "../../platform/api";
import { t } from "../../platform/language";
import { Failure } from "../../platform/page";
import { useChanges } from "../../platform/stream";

type Call = Schemas["Call"];
type List = Schemas["CallerList"];

export function screeningReasons(call: Call): string {
  const names: Record<string, string> = {
    block_list: t("On the block list"),
    reported: t("Reported by an agent"),
    stir_failed: t("Invalid signature"),
    invalid_caller_id: t("Invalid caller ID"),
    own_number: t("Shows our own number"),
    honeypot: t("Called a honeypot number"),
    one_ring: t("Hangs up after one ring"),
    sequential_dialling: t("Dials numbers in sequence"),
    short_calls: t("Many short calls"),
    calls_per_caller: t("Too many calls"),
    reputation: t("Bad reputation"),
    allow_list: t("On the allow list"),
    emergency_callback: t("Possible emergency call-back"),
  };
  const reasons = call.screening_reasons?.split(",") ?? [];
  return reasons.map((reason) => names[reason] ?? reason).join(" · ");
}

export function screeningAction(call: Call): string {
  const names: Record<string, string> = {
    tag: t("Suspected spam"),
    challenge: t("Was asked to press a key"),
    voicemail: t("Sent to voicemail"),
    reject: t("Rejected by screening"),
  };
  return names[call.screening_action ?? ""] ?? t("Let through");
}

export function verification(call?: Call): string | undefined {
  const verstat = call?.verstat ?? "";
  if (verstat.startsWith("TN-Validation-Failed")) return t("Failed");
  if (/^TN-Validation-Passed(-A)?$/.test(verstat)) return t("Verified");
  return verstat ? t("Not verified") : undefined;
}

export function ScreeningNotice({ call }: { call?: Call }) {
  if (!call?.screening_reasons) return null;
  return (
    <div class="screening">
      <Callout tone={call.screening_action === "pass" ? "idle" : "warn"} icon="shield">
        <b>{screeningAction(call)}</b> {screeningReasons(call)}
      </Callout>
    </div>
  );
}

/** Each reading asks the mesh, so it is repeated only after a change or an outage. */
function useListing(id: string) {
  const query = useQuery("GET /v1/contacts/{id}/screening", { id }, ONCE);
  const timer = useRef<ReturnType<typeof setTimeout>>(undefined);
  const readAfter = (ms: number) => {
    clearTimeout(timer.current);
    timer.current = setTimeout(query.refresh, ms);
  };
  // The node that answers may learn of a change a moment later.
  useChanges([id], () => readAfter(LIVE));
  useEffect(() => {
    if (query.error && ![400, 401, 403, 404].includes(query.error.status)) readAfter(SLOW);
  }, [query.error]);
  return query;
}

/** Give it the contact's id as its key. */
export function CallerListing({ id }: { id: string }) {
  const stored = useListing(id);
  const [chosen, setChosen] = useState<{ list: List; at: number }>();
  const action = useAction();
  const list = chosen && stored.updatedAt < chosen.at + LIVE ? chosen.list : stored.data?.list;
  if (!list) return null;
  const button = (target: List, label: string) => {
    const move = async () => {
      await request("PUT /v1/contacts/{id}/screening", { id }, { list: target });
      setChosen({ list: target, at: Date.now() });
    };
    return (
      <Button disabled={action.isBusy} onClick={() => action.run(move)}>
        {label}
      </Button>
    );
  };
  const status = {
    none: undefined,
    reported: t("Reported by an agent"),
    block: t("On the block list"),
    allow: t("On the allow list"),
  }[list];
  const isSupervisor = can("supervise");
  const mayUndo = can("notes") && (list === "reported" || (list !== "none" && isSupervisor));
  return (
    <>
      <div class="row wrap" data-list={list}>
        {status && <span class={`status small ${list === "allow" ? "ok" : "warn"}`}>{status}</span>}
        {mayUndo && button("none", t("Undo"))}
        {list === "none" && can("notes") && !isSupervisor && button("reported", t("Report caller"))}
        {isSupervisor && list !== "block" && button("block", t("Block caller"))}
        {isSupervisor && list !== "allow" && button("allow", t("Always allow"))}
      </div>
      <Failure error={action.error} />
    </>
  );
}
