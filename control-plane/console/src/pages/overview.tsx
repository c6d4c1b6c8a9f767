import { Badge, Card, Figure, type State, Status } from "ui";
import { type Overview, useOverview, useQuery } from "../api";
import { count, list, plural, span, sum } from "../format";
import { ChaosPanel } from "../lab";
import { MeshMap } from "../map/map";
import { Loaded, More, Page, share } from "../page";
import { groupBySite } from "../sites";
import { worstFirst } from "../status";
import { quorumState } from "./control-plane";
import { FindingList } from "./findings";
import { PopTable } from "./pops";

const MAX_SAMPLES = 90;
const MAX_POPS = 5;
const MAX_FINDINGS = 4;
/** For this long after a POP falls silent, no POP may be counting its calls. */
const TAKEOVER_MS = 8000;

/** The totals that this tab has seen, oldest first. */
const samples: Overview["totals"][] = [];

function Sparkline({ of }: { of: keyof Overview["totals"] }) {
  const values = samples.flatMap((sample) => sample[of] ?? []);
  if (values.length < 2) return null;
  const top = Math.max(...values);
  // At least a tenth of the value, so that noise stays flat.
  const range = Math.max(top - Math.min(...values), top / 10);
  const y = (value: number) => (top ? 5 + (17 * (top - value)) / range : 28);
  const line = `M${values.map((value, i) => `${1 + (82 * i) / (values.length - 1)} ${y(value)}`).join("L")}`;
  return (
    <svg class="spark" width="84" height="30" aria-hidden="true">
      <path class="area" d={`${line}V30H1z`} />
      <path class="line" d={line} />
    </svg>
  );
}

/** Whether there are POPs and none has reported. Heartbeats alone count a call at both its POPs. */
const isUnreported = ({ pops }: Overview) =>
  pops.length > 0 && pops.every((pop) => pop.unguarded === null);

function standbyNote(overview: Overview) {
  const { totals, pops } = overview;
  if (isUnreported(overview)) return <Status tone="warn" word="No POP answered" />;
  if (totals.unguarded > 0)
    return <Status tone="warn" word={`${plural(totals.unguarded, "leg")} without standby`} />;
  if (pops.some((pop) => pop.state !== "lost" && pop.unguarded === null))
    return "Not all POPs answered";
  return totals.calls > 0 ? "All have a standby POP" : "None in progress";
}

function Figures(overview: Overview) {
  const { totals, pops, control, seconds } = overview;
  const isFailingOver = pops.some(
    ({ state, calls, silent_ms }) =>
      state === "lost" && calls > 0 && silent_ms !== null && silent_ms < TAKEOVER_MS,
  );
  const isKnown = !isUnreported(overview);
  const isNew = isKnown && !isFailingOver && samples.at(-1) !== totals;
  if (isNew && samples.push(totals) > MAX_SAMPLES) samples.shift();
  const calls = Math.max(totals.calls, samples.at(-1)?.calls ?? 0);
  const lost = pops.filter((pop) => pop.state === "lost").length;
  const cordoned = pops.filter((pop) => pop.cordoned && pop.state !== "lost").length;
  const serving = pops.filter((pop) => pop.state === "serving").length;
  const standby = pops.filter((pop) => pop.state === "standby").length;
  const unhealthy = pops.length - lost - cordoned - serving - standby;
  return (
    <dl class="card figures">
      <Figure
        name="Active calls"
        value={isKnown ? count(calls) : undefined}
        chart={<Sparkline of="calls" />}
      >
        {isKnown && calls > totals.calls ? (
          <Status tone="busy" word="Before the failover" />
        ) : (
          standbyNote(overview)
        )}
      </Figure>
      <Figure
        name="Answer ratio"
        {...share(totals.answer_ratio)}
        chart={<Sparkline of="answer_ratio" />}
      >
        {isKnown && `${plural(totals.attempts, "attempt")} in ${span(seconds * 1000)}`}
      </Figure>
      <Figure name="Good audio" {...share(totals.good_audio)} chart={<Sparkline of="good_audio" />}>
        MOS of 3.6 or better
      </Figure>
      <Figure name="POPs serving" value={serving} unit={` of ${pops.length}`}>
        {lost > 0 && <Status tone="danger" word={`${lost} lost`} />}
        {unhealthy > 0 && <Status tone="warn" word={`${unhealthy} unhealthy`} />}
        {cordoned > 0 && <Status tone="idle" word={`${cordoned} cordoned`} />}
        {standby > 0 && <Status tone="ok" word={`${standby} standby`} />}
        {serving === pops.length &&
          (serving ? <Status tone="ok" word="All take calls" /> : "None has joined")}
      </Figure>
      <Figure name="Control nodes" value={control.voters_up} unit={` of ${control.voters}`}>
        <Status {...quorumState(control)} />
      </Figure>
    </dl>
  );
}

function headline({ pops, control, findings, causes_total, missing }: Overview): State {
  const lost = pops.filter((pop) => pop.state === "lost").length;
  if (lost > 0) return { tone: "danger", word: `${plural(lost, "POP")} lost` };
  if (!control.has_quorum) return { tone: "danger", word: "No quorum" };
  if (findings[0])
    return {
      tone: findings[0].severity === "critical" ? "danger" : "warn",
      word: plural(causes_total, "finding"),
    };
  if (pops.length === 0) return { tone: "idle", word: "No POPs" };
  return missing.length
    ? { tone: "warn", word: `${plural(missing.length, "node")} silent` }
    : { tone: "ok", word: "Healthy" };
}

function Summary(overview: Overview) {
  const moved = sum(overview.takeovers.map((each) => each.calls));
  const waiting = sum(overview.waiting.map((each) => each.legs));
  return (
    <div class="row" role="status">
      <Badge {...headline(overview)} />
      <span class="secondary truncate">
        {moved > 0 && `${plural(moved, "call")} moved to other POPs. `}
        {waiting > 0 && `${plural(waiting, "leg")} still to move.`}
      </span>
    </div>
  );
}

function Findings({ findings, missing }: Overview) {
  const silent = list(
    missing.map((each) => each.node),
    3,
  );
  const footer = silent ? (
    <Status tone="warn" word={`${silent} did not answer.`} />
  ) : (
    "All control nodes and POPs answered."
  );
  return (
    <Card
      title="Findings"
      note="Worst first"
      tools={<More href="/findings">View all</More>}
      footer={footer}
    >
      <FindingList findings={findings.slice(0, MAX_FINDINGS)} />
    </Card>
  );
}

export function OverviewPage() {
  const query = useOverview();
  const lab = useQuery("GET /lab", {}, 1000);
  return (
    <Page title="Overview" query={query} summary={query.data && <Summary {...query.data} />}>
      <Loaded query={query} what="the overview" showsMissing>
        {(overview) => (
          <>
            <Figures {...overview} />
            <div class="split">
              <MeshMap overview={overview} />
              <Findings {...overview} />
            </div>
            <div class={lab.data ? "split" : "stack"}>
              <Card
                title="POPs"
                note="Sorted by status"
                tools={<More href="/pops">View all {overview.pops.length || ""}</More>}
              >
                <PopTable sites={worstFirst(groupBySite(overview.pops)).slice(0, MAX_POPS)} />
              </Card>
              {lab.data && <ChaosPanel lab={lab.data} error={lab.error} />}
            </div>
          </>
        )}
      </Loaded>
    </Page>
  );
}
