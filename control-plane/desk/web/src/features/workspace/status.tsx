// The user's card at the end of the navigation, with the menu that sets the status.
import { useRef, useState } from "preact/hooks";
import { Button, dialog, Icon, Status } from "ui";
import type { Agent } from "voxmesh";
import { can, type Schemas, useSettings } from "../../platform/api";
import { initials } from "../../platform/format";
import { t } from "../../platform/language";
import { Menu, MenuItem } from "../../platform/menu";
import { isCall } from "../../records/tickets/items";
import { outageOf, statusOf } from "../../records/tickets/names";
import { awaitBreak, command, liveCallOf, useAgent } from "../../records/tickets/phone";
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

function Load({ agent, user }: { agent?: Agent; user: Schemas["User"] }) {
  const { tone, word } = connectionOf(agent);
  const capacity = user.rights.capacity.chat;
  const chats = agent?.state?.items.filter(
    (item) => item.channel === "chat" && item.state === "active",
  );
  return (
    <div class="row">
      <span class={`row ${tone === "danger" ? "danger toned" : ""}`}>
        <Icon name="headset" kind="small" />
        {word}
      </span>
      {capacity > 0 && (
        <span class="row" title={t("Open chats, and the most that you are offered")}>
          <Icon name="chat" kind="small" />
          {t("{0} of {1}", chats?.length ?? 0, capacity)}
        </span>
      )}
      <EmergencyWarning />
      {/* During a call, the phone's bar has these. */}
      {!liveCallOf(agent) && !agent?.state?.items.some(isCall) && (
        <>
          <UnpluggedDevice />
          <TakeOverButton agent={agent} />
        </>
      )}
    </div>
  );
}

export function StatusMenu({ user }: { user: Schemas["User"] }) {
  const agent = useAgent();
  const reasons = useSettings()?.away_reasons ?? [];
  const { wanted, choose } = useStatusChange(agent);
  // Kept at hand, so that a call can be transferred while desk is down.
  useTargets();
  const state = agent?.state ?? { status: "offline", reason: null };
  const isCutOff = state.status === "available" && outageOf(agent);
  const actual = isCutOff ? { tone: "danger", word: t("Not connected") } : statusOf(state);
  const { tone, word } = wanted ? { ...statusOf(wanted), tone: "busy" } : actual;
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
        {can("phone") && <span class={`status toned small ${tone}`}>{word}</span>}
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
      kind="square"
      icon="phone"
      label={t("Call a number")}
      onClick={() => dialog.set(<DialDialog agent={agent} />)}
    />
  );
}
