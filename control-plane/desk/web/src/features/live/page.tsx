import { useState } from "preact/hooks";
import { Callout, Select, Status, useNow } from "ui";
import { LIVE, SLOW } from "ui/query";
import { useParam } from "ui/router";
import { useLatestQuery, useQuery } from "../../platform/api";
import { clock, timeZone } from "../../platform/format";
import { ServerText } from "../../platform/language/server";
import { namedOptions } from "../../platform/names";
import { Failure, Page } from "../../platform/page";
import { isCall } from "../../records/tickets/items";
import { t } from "../settings/language";
import { Agents } from "./agents";
import { Alerts } from "./alerts";
import { useCentre } from "./centre";
import { useCustomers } from "./customers";
import { Late } from "./late";
import { linesOf, sum } from "./lines";
import { Queues } from "./queues";
import { Tiles } from "./tiles";
import { Waiting } from "./waiting";

export function LivePage() {
  const [queue, setQueue] = useParam("queue");
  const centre = useCentre(queue);
  const { socket, error } = centre;
  const [refusal, setRefusal] = useState("");
  const live = useQuery("GET /v1/live", {}, LIVE);
  const alerts = useQuery("GET /v1/live/alerts", {}, 2 * LIVE).data?.items ?? [];
  const today = useQuery("GET /v1/live/today", { time_zone: timeZone }, SLOW).data;
  const summary = useLatestQuery("GET /v1/live/summary", { time_zone: timeZone, queue }, SLOW).data;
  const channels = useQuery("GET /v1/channels", {}, 6 * SLOW).data?.items ?? [];
  const queues = useQuery("GET /v1/centre", {}, 6 * SLOW).data?.queues ?? [];
  const local = useNow();
  const now = socket?.now() ?? local;
  const isShown = (one: { queue: string }) => !queue || one.queue === queue;
  const all = linesOf({
    centre,
    open: live.data?.lines ?? [],
    hours: today?.hours ?? [],
    channels,
    now,
  });
  const lines = all.filter(isShown);
  const calls = centre.waiting.filter(isCall);
  const upsetCalls = live.data?.upset_calls ?? [];
  const customers = useCustomers({ calls, upsetCalls, lines, queues, queue, now });
  const shifts = live.data?.shifts.filter(isShown) ?? [];
  // Until the router has answered, everybody would seem to be absent.
  const showsLate = (shifts.length > 0 || summary?.next_shift) && centre.queues.size > 0;
  const starts = summary?.channels.flatMap((channel) => channel.began_at ?? []) ?? [];
  const tools = (
    <>
      <span class="muted truncate live-period">
        {starts.length > 0
          ? t("Service level today, since {0}", clock(Math.min(...starts)))
          : t("Service level today")}
      </span>
      <div class="push row">
        <span class="small secondary">
          {socket?.isConnected ? (
            <Status tone="ok" word={t("Connected")} />
          ) : (
            <Status tone="busy" word={t("Connecting")} />
          )}
        </span>
        <span class="divider" />
        <Select
          label={t("Queue")}
          options={namedOptions(
            "queue",
            all.map((line) => line.queue),
            t("All queues"),
          )}
          value={queue}
          onChange={setQueue}
        />
      </div>
    </>
  );
  return (
    <Page title={t("Live")} tools={tools}>
      {(error || refusal) && (
        <Callout tone="danger">
          <ServerText text={error || refusal} />
        </Callout>
      )}
      <Failure error={live.error} />
      <Tiles channels={summary?.channels ?? []} lines={lines} queues={queues} queue={queue} />
      <div class="live">
        <div class="stack">
          <Waiting
            customers={customers}
            total={sum(lines, (line) => line.waiting)}
            queue={queue}
            socket={socket}
            now={now}
          />
          <Agents
            centre={centre}
            conversations={live.data?.conversations ?? []}
            pending={summary?.pending ?? {}}
            done={today?.done ?? {}}
            rostered={shifts.map((shift) => shift.agent)}
            longCalls={alerts.flatMap((alert) => alert.ticket ?? [])}
            upsetCalls={upsetCalls}
            now={now}
            onError={setRefusal}
          />
        </div>
        <div class="stack">
          <Alerts
            alerts={alerts}
            customers={customers}
            centre={centre}
            now={now}
            onError={setRefusal}
          />
          {showsLate && (
            <Late shifts={shifts} next={summary?.next_shift} agents={centre.agents} now={now} />
          )}
        </div>
      </div>
      <Queues lines={lines} queues={centre.queues} />
    </Page>
  );
}
