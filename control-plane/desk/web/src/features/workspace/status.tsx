// The user's card, with the menu that sets the status. On a narrow screen, it is in the top bar.
import { useRef, useState } from "preact/hooks";
import { Button, dialog, Icon, Status } from "ui";
import type { Agent, Item } from "voxmesh";
import { can, request, type Schemas, useSettings } from "../../platform/api";
import { initials } from "../../platform/format";
import { t } from "../../platform/language";
import { Menu, MenuItem } from "../../platform/menu";
import { isCall } from "../../records/tickets/items";
import { describeObstacle, outageOf, statusOf } from "../../records/tickets/names";
import { awaitBreak, command, liveCallOf, takesCalls, useAgent } from "../../records/tickets/phone";
import { callObstacleOf, takesChats } from "../../records/tickets/readiness";
import { useTargets } from "../../records/tickets/targets";
import { connectionOf, TakeOverButton, UnpluggedDevice } from "./connection";
import { DevicesDialog } from "./devices";
import { DialDialog } from "./dial";
import { EmergencyWarning } from "./emergency";
import { askToLogOut } from "./logout";

interface Choice {
  status: "available" | "away" | "offline";
  reason: string | null;
}

/** Returns the status that has been asked for and is not set yet, and the function that asks. */
function useStatusChange(agent?: Agent) {
  const [wanted, setWanted] = useState<Choice>();
  const turns = useRef(0);
  const change = async (own: Agent, choice: Choice) => {
    const turn = ++turns.current;
    setWanted(choice);
    if (choice.status !== "available") await awaitBreak(own);
    if (turn !== turns.current) return;
    await own
      .setStatus(choice.status, choice.reason ?? undefined)
      .finally(() => setWanted(undefined));
  };
  return { wanted, choose: (choice: Choice) => agent && command(change(agent, choice)) };
}

const openChatsOf = (agent?: Agent) =>
  agent?.state?.items.filter(({ channel, state }) => channel === "chat" && state === "active") ??
  [];

async function returnToQueues(chats: Item[], expected_agent: string) {
  for (const { conversation: id, queue } of chats)
    if (id) await request("PATCH /v1/conversations/{id}", { id }, { queue, expected_agent });
}

function Load({ agent, user }: { agent?: Agent; user: Schemas["User"] }) {
  const connection = connectionOf(agent).word;
  const obstacle = callObstacleOf(agent, takesCalls());
  const { text, isSurprising } = describeObstacle(obstacle);
  const why = text ?? (agent?.phone?.otherTab && connection);
  const capacity = user.rights.capacity.chat;
  const chats = openChatsOf(agent);
  const leavesChats = chats.length > 0 && agent?.state?.status !== "available";
  const isWrapUp = obstacle === "wrap_up";
  const isSetting = (obstacle === "chat" || obstacle === "email") && can("admin");
  return (
    <div class={`row load ${isSurprising || isWrapUp || leavesChats ? "surprising" : ""}`}>
      <span class="row calls" title={connection}>
        <Icon name="headset" kind="small" />
        {connection !== why && <span class="hidden">{connection}</span>}
        {obstacle ? t("Calls off") : t("Calls on")}
      </span>
      <span class="row" title={t("Open chats, and the most that you are offered")}>
        <Icon name="chat" kind="small" />
        {capacity > 0 && agent && takesChats(agent)
          ? t("{0} of {1}", chats.length, capacity)
          : t("Chats off")}
      </span>
      <p class={`obstacle ${isSurprising ? "toned warn" : ""}`} role="status">
        {why}
        {isSetting && (
          <>
            {" "}
            <a href="/settings/blending">{t("Settings")}</a>
          </>
        )}
        {isWrapUp && (
          <>
            {" "}
            <a href="/">{t("Your call")}</a>
          </>
        )}
      </p>
      {leavesChats && (
        <p class="obstacle toned warn" role="status">
          {t("Your open chats wait while you are away.")}{" "}
          <Button onClick={() => command(returnToQueues(chats, user.id))}>
            {t("Return them to the queue")}
          </Button>
        </p>
      )}
      <EmergencyWarning />
      {/* During a call, the phone's bar has these. */}
      {agent && !liveCallOf(agent) && !agent.state?.items.some(isCall) && (
        <>
          <UnpluggedDevice />
          <TakeOverButton agent={agent} />
        </>
      )}
    </div>
  );
}

/** Available is green only while nothing unnoticed keeps calls away. */
function shownStatusOf(agent?: Agent) {
  if (!can("phone")) return { tone: "idle", word: t("Not in queues") };
  const state = agent?.state ?? { status: "offline", reason: null };
  const status = statusOf(state);
  if (state.status !== "available") return status;
  if (outageOf(agent)) return { tone: "danger", word: t("Not connected") };
  const { isSurprising } = describeObstacle(callObstacleOf(agent, takesCalls()));
  return isSurprising ? { ...status, tone: "warn" } : status;
}

export function StatusMenu({ user }: { user: Schemas["User"] }) {
  const agent = useAgent();
  const reasons = useSettings()?.away_reasons ?? [];
  const { wanted, choose } = useStatusChange(agent);
  // Kept at hand, so that a call can be transferred while desk is down.
  useTargets();
  const { tone, word } = wanted ? { ...statusOf(wanted), tone: "busy" } : shownStatusOf(agent);
  const choices: Choice[] = [
    { status: "available", reason: null },
    ...(reasons.length ? reasons : [""]).map((reason) => ({ status: "away" as const, reason })),
    { status: "offline", reason: null },
  ];
  const button = (
    <>
      <span class="avatar busy">{initials(user.name)}</span>
      <span class="grow">
        <b class="truncate">{user.name}</b>
        <span class={`status toned small ${tone}`}>
          <span class="truncate">{word}</span>
        </span>
      </span>
      <Icon name="down" kind="muted" />
    </>
  );
  return (
    <div class="me">
      <Menu kind="row" place="up start" button={button}>
        {agent && (
          <>
            {choices.map((choice) => (
              <MenuItem key={choice.status + choice.reason} onClick={() => choose(choice)}>
                <Status {...statusOf(choice)} />
              </MenuItem>
            ))}
            <hr />
          </>
        )}
        {can("conversations") && (
          <MenuItem
            icon="sliders"
            onClick={() => dialog.set(<DevicesDialog takesCalls={Boolean(agent?.phone)} />)}
          >
            {t("Audio and notifications")}
          </MenuItem>
        )}
        <a href="/account">
          <Icon name="user" />
          {t("Account")}
        </a>
        <MenuItem icon="exit" onClick={askToLogOut}>
          {t("Log out")}
        </MenuItem>
      </Menu>
      {can("phone") && <Load agent={agent} user={user} />}
    </div>
  );
}

export function DialButton() {
  const agent = useAgent();
  if (!agent) return null;
  return (
    <Button
      kind="dial"
      icon="phone"
      label={t("Call a number")}
      onClick={() => dialog.set(<DialDialog agent={agent} />)}
    >
      <span class="truncate">{t("Call a number")}</span>
    </Button>
  );
}
