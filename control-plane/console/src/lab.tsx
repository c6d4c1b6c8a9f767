// The chaos panel. Its routes exist only with `meshctl console --lab`, and are not in the public API.
import { useState } from "preact/hooks";
import {
  Button,
  Card,
  Icon,
  optionsOf,
  Properties,
  Segmented,
  type State,
  Status,
  shell,
  url,
} from "ui";
import { LIVE, type Problem, useAction } from "ui/query";
import { Confirm, Prediction, type Preview } from "./actions";
import { request, useQuery } from "./api";
import { count, moment, plural, seconds } from "./format";
import { Failure, Loaded, More, OpenButton } from "./page";

type Fault =
  | { kind: "kill_pop"; pop: string }
  | { kind: "kill_region"; region: string }
  | { kind: "degrade_link"; from: string; to: string };

interface Result {
  fault: Fault & { at_ms: number };
  affected: number;
  survived: number;
  lost: number;
  recovering: number;
  median_gap_ms: number | null;
  longest_gap_ms: number | null;
  moved: string[];
}

interface Lab {
  pops: { id: string; up: boolean }[];
  regions: { id: string; up: boolean }[];
  links: { from: string; to: string; degraded: boolean }[];
  faults: Fault[];
  calls: number;
  result: Result | null;
}

export interface LabOperations {
  "GET /lab": { params: object; body: undefined; response: Lab };
  "POST /lab/faults": { params: object; body: Fault; response: Lab };
  "POST /lab/restore": { params: object; body: undefined; response: Lab };
}

const VERBS = { kill_pop: "Kill POP", kill_region: "Kill region", degrade_link: "Degrade link" };

/** The prediction that this tab saw before the fault that began at `at`. */
let predicted: { at?: number; preview?: Preview } = {};

function nameOf(fault: Fault): string {
  if (fault.kind === "degrade_link") return `${fault.from}–${fault.to}`;
  return fault.kind === "kill_pop" ? fault.pop : fault.region;
}

function choices({ pops, regions, links }: Lab, kind: Fault["kind"]): Fault[] {
  const up = pops.filter((pop) => pop.up).map((pop) => pop.id);
  if (kind === "kill_pop") return up.map((pop) => ({ kind, pop }));
  if (kind === "kill_region")
    return regions.filter((each) => each.up).map(({ id }) => ({ kind, region: id }));
  const intact = links.filter(
    ({ from, to, degraded }) => !degraded && up.includes(from) && up.includes(to),
  );
  return intact.map(({ from, to }) => ({ kind, from, to }));
}

function FaultDialog({ kind, faults }: { kind: Fault["kind"]; faults: Fault[] }) {
  const [fault, setFault] = useState(faults[0]);
  const name = fault ? nameOf(fault) : "";
  const isKill = kind !== "degrade_link";
  const scope = kind === "kill_pop" ? "pop" : "region";
  const preview = useQuery(
    "GET /v1/drills/preview",
    fault && isKill ? { [scope]: name } : null,
    LIVE,
  );
  const inject = async () => {
    const lab = await request("POST /lab/faults", {}, fault);
    predicted = { at: lab.result?.fault.at_ms, preview: preview.data };
  };
  const options = optionsOf(faults.map(nameOf));
  const command = isKill ? shell`meshctl drills preview ${`${scope}-loss`} ${name}` : undefined;
  const isWaiting = isKill && !preview.data && !preview.error;
  return (
    <Confirm
      title={VERBS[kind]}
      verb={`${isKill ? "Kill" : "Degrade"} ${name}`}
      kind="destructive"
      command={command}
      action={inject}
      disabled={!fault || isWaiting}
    >
      <Segmented
        label="Target"
        options={options}
        value={name}
        onChange={(name) => setFault(faults.find((each) => nameOf(each) === name))}
      />
      {!fault && <p>Nothing is left to break. Restore the mesh first.</p>}
      {fault && isKill && (
        <Loaded query={preview} what="the prediction">
          {(data) => <Prediction {...data} />}
        </Loaded>
      )}
      {fault && !isKill && (
        <p>
          The link will lose 20% of its packets in both directions. Its calls should move to a
          better path.
        </p>
      )}
    </Confirm>
  );
}

function verdict({ fault, lost, recovering }: Result): State {
  if (recovering > 0) return { tone: "busy", word: `${plural(recovering, "call")} recovering` };
  const expected = predicted.at === fault.at_ms ? predicted.preview?.lost : undefined;
  if (expected === lost)
    return { tone: lost ? "warn" : "ok", word: "As predicted, and measured by callers" };
  if (lost === 0 && !expected) return { tone: "ok", word: "Measured by callers" };
  return {
    tone: lost ? "danger" : "ok",
    word: `${plural(lost, "call")} lost${expected === undefined ? "" : `, ${expected} predicted`}`,
  };
}

function Measurements(result: Result) {
  const figures = {
    "Calls survived": `${count(result.survived)} of ${count(result.affected)}`,
    "Median gap": seconds(result.median_gap_ms) ?? "–",
    Longest: seconds(result.longest_gap_ms) ?? "–",
  };
  return (
    <>
      <Properties class="result" of={figures} />
      <div class="row small secondary">
        <span role="status">
          <Status {...verdict(result)} />
        </span>
        {result.moved[0] && (
          <span class="push">
            <More href={url`/calls/${result.moved[0]}`}>See a call</More>
          </span>
        )}
      </div>
    </>
  );
}

export function ChaosPanel({ lab, error }: { lab: Lab; error?: Problem }) {
  const restore = useAction();
  const fault = lab.result?.fault;
  return (
    <Card title="Chaos panel" icon="bolt" tools={<span class="tag">Lab mesh only</span>}>
      <div class="lab">
        <div class="row">
          <span class="secondary">
            {fault ? (
              <>
                You {fault.kind === "degrade_link" ? "degraded" : "killed"} <b>{nameOf(fault)}</b>{" "}
                at <time>{moment(fault.at_ms)}</time>.
              </>
            ) : (
              `The lab keeps ${plural(lab.calls, "call")} going.`
            )}
          </span>
          <Button
            kind="primary push"
            icon="undo"
            disabled={lab.faults.length === 0 || restore.isBusy}
            onClick={() => restore.run(() => request("POST /lab/restore", {}))}
          >
            Restore
          </Button>
        </div>
        <Failure error={restore.error ?? error} />
        {lab.result ? (
          <Measurements {...lab.result} />
        ) : (
          <p class="muted">
            Break something. You will see a prediction first, and then what the callers heard.
          </p>
        )}
        <div class="row actions">
          {(Object.keys(VERBS) as Fault["kind"][]).map((kind) => (
            <OpenButton
              key={kind}
              kind={kind === "degrade_link" ? "" : "danger"}
              opens={<FaultDialog kind={kind} faults={choices(lab, kind)} />}
            >
              {VERBS[kind]}
              <Icon name="down" />
            </OpenButton>
          ))}
        </div>
      </div>
    </Card>
  );
}
