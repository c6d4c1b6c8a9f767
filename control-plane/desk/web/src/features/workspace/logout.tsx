import { Dialog, dialog } from "ui";
import { asProblem } from "ui/query";
import type { Agent } from "voxmesh";
import { logOut } from "../../platform/api";
import { openConfirmation } from "../../platform/form";
import { t } from "../../platform/language";
import { Failure } from "../../platform/page";
import { waitUntil } from "../../platform/wait";
import { saveReplyDrafts } from "../../records/conversations/drafts";
import { forgetPause } from "../../records/tickets/availability";
import { isCall, isWrappingUp } from "../../records/tickets/items";
import { sendOutcomes } from "../../records/tickets/outcomes";
import { currentAgent, liveCallOf } from "../../records/tickets/phone";
import { callAgent } from "../../records/tickets/supervision";
import { saveDrafts } from "../customer/drafts";

const END_TIMEOUT_MS = 3000;

/** It includes a call that is being recovered, which the phone does not have yet. */
const answeredItem = (agent?: Agent) =>
  agent?.state?.items.find(
    (item) => isCall(item) && item.state !== "offered" && !isWrappingUp(item),
  );

const isInCall = (agent?: Agent) => Boolean(liveCallOf(agent) ?? answeredItem(agent));

/** Ends the call and the offers, and saves what the agent has entered. */
async function finishWork() {
  const agent = currentAgent();
  const inCall = callAgent();
  const item = answeredItem(inCall);
  forgetPause(localStorage);
  const offline = agent?.isConnected && agent.setStatus("offline").catch(() => {});
  // After only a BYE in the first seconds, the caller would hold for a recovery.
  if (item) inCall?.send("end", { ticket: item.ticket }).catch(() => {});
  liveCallOf(inCall)?.hangUp();
  await offline;
  await waitUntil(() => !answeredItem(inCall), END_TIMEOUT_MS);
  await Promise.all([sendOutcomes(true), saveDrafts(), saveReplyDrafts()]);
}

/** Logs out. During a call, it asks first. */
export function askToLogOut() {
  const finish = () => finishWork().then(logOut);
  if (isInCall(callAgent()))
    return openConfirmation(t("Log out"), t("Logging out ends your call."), finish);
  finish().catch((error) =>
    dialog.set(
      <Dialog title={t("Log out")}>
        <div class="padded">
          <Failure error={asProblem(error)} />
        </div>
      </Dialog>,
    ),
  );
}
