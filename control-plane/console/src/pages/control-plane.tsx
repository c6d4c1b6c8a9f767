import { Badge, Callout, Card, type Columns, Command, Figure, type State, Status, Table } from "ui";
import { type Overview, useQuery } from "../api";
import { count, list, millis, span, words } from "../format";
import { Loaded, Page } from "../page";

type ControlPlane = Overview["control"];

export function quorumState({ has_quorum, can_lose }: ControlPlane): State {
  if (!has_quorum) return { tone: "danger", word: "No quorum" };
  return can_lose > 0
    ? { tone: "ok", word: `Quorum, can lose ${can_lose}` }
    : { tone: "warn", word: "Quorum, can lose none" };
}

const duration = (seconds: number | null) => (seconds === null ? undefined : span(seconds * 1000));

const COLUMNS: Columns<ControlPlane["nodes"][number]> = {
  Node: (node) => (
    <>
      <span class="medium">{node.name}</span> <span class="muted place">{node.region}</span>
    </>
  ),
  Status: ({ role, voter }) =>
    role ? (
      <Status
        tone={["leader", "follower", "learner"].includes(role) ? "ok" : "busy"}
        word={voter ? words(role) : "Learner"}
      />
    ) : (
      <Status tone="danger" word="Down" />
    ),
  Address: (node) => <code>{node.address}</code>,
  Version: (node) => node.version,
  "#Applied index": (node) => node.applied_index?.toLocaleString("en-US"),
  "#Disk sync": (node) => millis(node.sync_ms),
  "#Disk free": ({ disk_free_bytes: bytes }) =>
    bytes === null ? undefined : `${(bytes / 2 ** 30).toFixed(1)} GiB`,
  "#Certificate left": (node) => duration(node.certificate_seconds),
  "#Backup lag": (node) => duration(node.backup_lag_seconds),
};

function Cluster(control: ControlPlane) {
  const { nodes, critical_regions, has_quorum } = control;
  const leader = nodes.find((node) => node.role === "leader");
  return (
    <>
      {!has_quorum && (
        <Callout tone="danger">
          <b>There is no quorum.</b> Calls continue, but nothing can be changed until a majority of
          the voters is back.
        </Callout>
      )}
      {nodes.map(
        (node) =>
          node.error && (
            <Callout key={node.name} tone="warn">
              <b>{node.name} did not answer.</b> <span class="secondary">{node.error}</span>
            </Callout>
          ),
      )}
      <dl class="card figures">
        <Figure name="Voters up" value={control.voters_up} unit={` of ${control.voters}`}>
          A quorum needs {Math.floor(control.voters / 2) + 1}
        </Figure>
        <Figure name="Nodes that may fail" value={control.can_lose}>
          <Status {...quorumState(control)} />
        </Figure>
        <Figure name="Critical regions" value={has_quorum ? critical_regions.length : undefined}>
          {has_quorum &&
            (critical_regions.length ? (
              <Status tone="warn" word={`Needs ${list(critical_regions, 3)}`} />
            ) : (
              <Status tone="ok" word="Any one region may fail" />
            ))}
        </Figure>
        <Figure name="Leader" value={leader?.name}>
          {leader
            ? `Term ${leader.term}, revision ${count(leader.revision ?? 0)}`
            : "None is elected"}
        </Figure>
      </dl>
      <Card title="Nodes" footer={<Command text="meshctl status" />}>
        <Table label="Control nodes" rows={nodes} id={(node) => node.name} columns={COLUMNS} />
      </Card>
    </>
  );
}

export function ControlPlanePage() {
  const query = useQuery("GET /v1/control-plane", {});
  return (
    <Page
      title="Control plane"
      query={query}
      summary={query.data && <Badge {...quorumState(query.data)} />}
    >
      <Loaded query={query} what="the control plane">
        {(control) => <Cluster {...control} />}
      </Loaded>
    </Page>
  );
}
