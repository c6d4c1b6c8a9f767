// Rostered agents who are not working.
import { Badge, Card } from "ui";
import { type Schemas, useUserNames } from "../../platform/api";
import { clock, initials, span } from "../../platform/format";
import { t } from "../settings/language";
import type { WatchedAgent } from "./centre";

type Shift = Schemas["LiveShift"];
const MINUTE_MS = 60_000;
const VERY_LATE_MS = 15 * MINUTE_MS;

/** Returns since when and why a rostered agent is absent. A break within a shift is no absence. */
function absenceOf({ started_at, worked_until }: Shift, agent?: WatchedAgent) {
  if (agent?.status === "available" || agent?.items.some((item) => item.channel === "voice"))
    return;
  if (agent?.status === "away") {
    if (worked_until !== null) return;
    return { since: started_at, why: t("Still away. Due at {0}.", clock(started_at)) };
  }
  if (worked_until === null)
    return { since: started_at, why: t("Offline. Due at {0}.", clock(started_at)) };
  return { since: worked_until, why: t("Offline since {0}.", clock(worked_until)) };
}

interface LateProps {
  shifts: Shift[];
  next?: Schemas["NextShift"] | null;
  agents: Map<string, WatchedAgent>;
  now: number;
}

export function Late({ shifts, next, agents, now }: LateProps) {
  const nameOf = useUserNames();
  const absent = shifts
    .flatMap((shift) => {
      const absence = absenceOf(shift, agents.get(shift.agent));
      return absence && now - absence.since >= MINUTE_MS ? { ...absence, id: shift.agent } : [];
    })
    .sort((left, right) => left.since - right.since);
  const roster = (
    <a class="link" href="/workforce">
      {t("Roster")}
    </a>
  );
  return (
    <Card
      title={t("Late")}
      note={absent.length > 0 && `${absent.length}`}
      tools={roster}
      footer={
        next
          ? t("Starting at {0}: {1}", clock(next.started_at), next.agents)
          : t("Rostered now: {0}", shifts.length)
      }
    >
      {absent.length === 0 && <p class="padded muted">{t("Nobody is late")}</p>}
      {absent.length > 0 && (
        // biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls
        <ul class="live-late scroll" tabIndex={0} aria-label={t("Late")}>
          {absent.map(({ id, since, why }) => (
            <li key={id} class="row">
              <span class="avatar" aria-hidden="true">
                {initials(nameOf(id))}
              </span>
              <div class="grow">
                <div class="row wrap">
                  <span class="medium truncate">{nameOf(id)}</span>
                  <Badge
                    tone={now - since < VERY_LATE_MS ? "warn" : "danger"}
                    word={t("Late by {0}", span(now - since))}
                  />
                </div>
                <p class="small muted">{why}</p>
              </div>
            </li>
          ))}
        </ul>
      )}
    </Card>
  );
}
