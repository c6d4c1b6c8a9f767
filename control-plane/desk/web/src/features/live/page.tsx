import { useEffect, useState } from "preact/hooks";
import { anyOf, Callout, Select, Status, useNow } from "ui";
import { LIVE, SLOW } from "ui/query";
import { useParam } from "ui/router";
import { useQuery } from "../../platform/api";
import { timeZone } from "../../platform/format";
import { t } from "../../platform/language";
import { Failure, Page } from "../../platform/page";
import { isCall } from "../../records/tickets/items";
import { Agents } from "./agents";
import { useCentre } from "./centre";
import { Late } from "./late";
import { linesOf, sum } from "./lines";
import { StopButton, stopMonitoring } from "./monitor";
import { Channels, Queues } from "./queues";
import { Waiting } from "./waiting";

export function LivePage() {
  const centre = useCentre();
  const { socket, error } = centre;
  const [refusal, setRefusal] = useState("");
  const [queue, setQueue] = useParam("queue");
  const live = useQuery("GET /v1/live", {}, LIVE);
  const today = useQuery("GET /v1/live/today", { time_zone: timeZone }, SLOW).data;
  const channels = useQuery("GET /v1/channels", {}, 6 * SLOW).data?.items ?? [];
  useEffect(() => stopMonitoring, []);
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
  const shifts = live.data?.shifts.filter(isShown) ?? [];
  // Until the router has answered, everybody would seem to be absent.
  const showsLate = shifts.length > 0 && centre.queues.size > 0;
  const tools = (
    <div class="push row">
      <StopButton />
      <span class="small muted">
        {socket?.isConnected ? (
          <Status tone="ok" word={t("Connected")} />
        ) : (
          <Status tone="busy" word={t("Connecting")} />
        )}
      </span>
      <Select
        label={t("Queue")}
        options={anyOf(
          t("All queues"),
          all.map((line) => line.queue),
        )}
        value={queue}
        onChange={setQueue}
      />
    </div>
  );
  return (
    <Page title={t("Live")} tools={tools}>
      {(error || refusal) && <Callout tone="danger">{error || refusal}</Callout>}
      <Failure error={live.error} />
      <Channels lines={lines} queue={queue} />
      <div class={showsLate ? "split live" : "stack live"}>
        <Waiting
          calls={centre.waiting.filter(isCall).filter(isShown)}
          total={sum(lines, (line) => line.waiting)}
          queue={queue}
          now={now}
        />
        {showsLate && <Late shifts={shifts} agents={centre.agents} now={now} />}
      </div>
      <Queues lines={lines} queues={centre.queues} />
      <Agents
        centre={centre}
        conversations={live.data?.conversations ?? []}
        done={today?.done ?? {}}
        now={now}
        onError={setRefusal}
      />
    </Page>
  );
}
