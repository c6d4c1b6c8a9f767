// The part of the phone's bar that says who else is in the call, and who hears the agent.

import { Button, Callout, Segmented, type State, Status } from "ui";
import type { Agent, Item } from "voxmesh";
import { useUserNames } from "../../platform/api";
import { resultName } from "../../platform/format";
import { t } from "../../platform/language";
import { queueName } from "../../platform/names";
import { consultationOf } from "../../records/tickets/items";
import { command } from "../../records/tickets/phone";

function Consultation({ agent, item }: { agent: Agent; item: Item }) {
  const nameOf = useUserNames();
  const consultation = consultationOf(item);
  if (!consultation) return null;
  const { to, state, held } = consultation;
  const target = "agent" in to ? nameOf(to.agent) : "queue" in to ? queueName(to.queue) : to.number;
  const name = consultation.agent ? nameOf(consultation.agent) : target;
  const unanswered = state === "waiting" ? t("Waiting for {0}", name) : t("Calling {0}", name);
  return (
    <section class="parties row" aria-label={t("Consulting")} data-state={state}>
      <span role="status">
        {state === "active" ? (
          <Status tone="ok" word={t("Consulting {0}", name)} />
        ) : (
          <Status tone="busy" word={unanswered} />
        )}
      </span>
      <span class="push small secondary">{t("Talk with")}</span>
      <Segmented
        label={t("Talk with")}
        options={{ caller: t("Caller"), guest: t("Guest"), all: t("All three") }}
        value={held ? "caller" : item.state === "active" ? "all" : "guest"}
        onChange={(party) => command(agent.talk(item.ticket, party))}
      />
      <Button icon="end" onClick={() => command(agent.drop(item.ticket))}>
        {t("End consultation")}
      </Button>
    </section>
  );
}

function Consulted({ item }: { item: Item }) {
  const name = useUserNames()(item.consulted_by);
  const audiences: Record<string, State> = {
    caller: { tone: "idle", word: t("Nobody hears you") },
    guest: { tone: "busy", word: t("Only {0} hears you", name) },
    all: { tone: "warn", word: t("The caller hears you") },
  };
  // A node of 0.4.0 does not say.
  const audience = audiences[item.talks_with ?? ""];
  return (
    <section class="parties row" role="status">
      {t("{0} is consulting you.", name)}
      <b>{audience && <Status {...audience} />}</b>
    </section>
  );
}

export function Parties({ agent, item }: { agent: Agent; item: Item }) {
  const ended = item.state === "held" && !consultationOf(item) && item.consultation?.state;
  return (
    <>
      <Consultation agent={agent} item={item} />
      {ended && (
        <Callout tone="warn">
          {t(
            "The consultation is over ({0}). The caller is still on hold.",
            ended === "ended" ? t("Ended") : resultName(ended),
          )}
        </Callout>
      )}
      {item.consulted_by && <Consulted item={item} />}
    </>
  );
}
