import { Card, type Columns, Command, Empty, Input, type State, Status, Table } from "ui";
import { SLOW } from "ui/query";
import { useParam } from "ui/router";
import { type Reply, useQuery } from "../api";
import { count, list, matches, moment, percent, plural, span, words } from "../format";
import { Failure, Incomplete, Loaded, OpenButton, Page, PopLink, TrunkLink } from "../page";
import { reportedState } from "../status";
import { TestDialog } from "./trunk";

type Trunk = Reply<"GET /v1/trunks">["trunks"][number];

/** Follows the trunks' definitions. A local read works without a quorum. */
export const useTrunks = () => useQuery("GET /v1/trunks", { consistency: "local" }, 3 * SLOW);
export const useTrunkIds = () =>
  useTrunks().data?.trunks.map((trunk) => trunk.trunk_id ?? "") ?? [];

export const addressOf = ({ host, port }: Trunk) =>
  host ? `${host}${port ? `:${port}` : ""}` : "Inbound only";

type Outcomes = Reply<"GET /v1/drills/trunks">["trunks"][number];

const OUTCOMES: Record<Outcomes["pop_loss"], State> = {
  kept: { tone: "ok", word: "Kept at its address" },
  moved: { tone: "ok", word: "Moved" },
  called_back: { tone: "warn", word: "Called back" },
  lost: { tone: "idle", word: "Lost" },
};

/** Follows what the loss of a POP or a region would do to the calls of each trunk. */
export function useOutcomes() {
  const trunks = useQuery("GET /v1/drills/trunks", {}, SLOW).data?.trunks;
  return (id: string, loss: "pop_loss" | "region_loss") => {
    const outcome = trunks?.find(({ trunk }) => trunk === id)?.[loss];
    return outcome && <Status {...OUTCOMES[outcome]} />;
  };
}

/** Shows whether a trunk's carrier has followed test calls to its standbys. Phone accounts have no such test. */
export function FailoverStatus({ trunk }: { trunk: Trunk }) {
  const { failover_tests, failover_proofs } = useTrunks().data ?? {};
  const test = failover_tests?.find((test) => test.trunk_id === trunk.trunk_id);
  const proof = failover_proofs?.find((proof) => proof.trunk_id === trunk.trunk_id);
  if (trunk.profile?.phone) return null;
  // A control node of 0.4.0 sends no proofs, and only its failures still count.
  const result = proof?.result ?? (test && !test.proved ? "failed" : "unproved");
  const missing = [
    ...(proof?.missing_outbound ?? []).map((pop) => `outbound to ${pop}`),
    ...(proof?.missing_inbound ?? []).map((pop) => `inbound to ${pop}`),
  ];
  const hasTests = Boolean(proof?.tests?.length);
  const details = [
    test && !test.proved && words(test.verdict ?? ""),
    test && result !== "unproved" && new Date(Number(test.tested_ms)).toJSON().slice(0, 10),
    result === "unproved" && proof?.tests?.some((test) => test.expired) && "Expired",
    result === "unproved" && hasTests && `${plural(missing.length, "test")} missing`,
    trunk.profile?.failover?.reinvite === false && "No re-INVITE",
  ];
  return (
    <span class="row">
      <Status {...reportedState(result)} />
      <span class="muted truncate" title={missing.join(", ")}>
        {details.filter(Boolean).join(", ")}
      </span>
    </span>
  );
}

function UnknownSources() {
  const query = useQuery("GET /v1/unknown-sources", {}, SLOW);
  const empty = <Empty icon="shield" title="No requests from unknown addresses" />;
  return (
    <Card
      title="Unknown sources"
      note="POPs ignore addresses that belong to no trunk"
      footer={<Command text="meshctl trunks unknown" />}
    >
      <Loaded query={query} what="unknown sources" showsMissing>
        {({ sources }) => (
          <Table
            label="Unknown sources"
            rows={sources}
            id={(row) => [row.pop, row.address, row.transport].join()}
            pageSize={10}
            empty={empty}
            columns={{
              Address: (row) => (
                <>
                  <code>{row.address}</code>{" "}
                  <span class="muted place">{row.transport.toUpperCase()}</span>
                </>
              ),
              POP: (row) => <PopLink id={row.pop} />,
              "Close to": (row) =>
                row.nearest_trunk && (
                  <>
                    <TrunkLink id={row.nearest_trunk} />{" "}
                    <code class="muted place">{row.nearest_source}</code>
                  </>
                ),
              "#Requests": (row) => count(row.count),
              "#INVITEs": (row) => count(row.invites),
              "#Last, UTC": (row) => moment(row.last),
            }}
          />
        )}
      </Loaded>
    </Card>
  );
}

export function TrunksPage() {
  const [filter, setFilter] = useParam("q");
  const trunks = useTrunks();
  const stats = useQuery("GET /v1/trunk-stats", {});
  const outcome = useOutcomes();
  const loads = new Map(stats.data?.trunks.map((load) => [load.trunk, load]));
  const rows = (trunks.data?.trunks ?? [])
    .filter((trunk) => matches(filter, trunk.trunk_id, trunk.host))
    .map((trunk) => ({ trunk, id: trunk.trunk_id ?? "", load: loads.get(trunk.trunk_id ?? "") }))
    .sort((a, b) => Number(!a.load?.problem) - Number(!b.load?.problem));
  const columns: Columns<(typeof rows)[number]> = {
    Name: ({ id }) => <TrunkLink id={id} />,
    Status: ({ load }) =>
      load?.problem ? (
        <span class="row" title={load.problem}>
          <Status tone="danger" word="Failing" />
          <span class="muted truncate">{load.problem}</span>
        </span>
      ) : (
        stats.data &&
        (load?.calls || load?.attempts ? (
          <Status tone="ok" word="In use" />
        ) : (
          <Status tone="idle" word="Idle" />
        ))
      ),
    Address: ({ trunk }) => <span class="secondary">{addressOf(trunk)}</span>,
    POPs: ({ trunk }) => list(trunk.pop_ids ?? []) || undefined,
    "If a POP fails": ({ id }) => outcome(id, "pop_loss"),
    Failover: ({ trunk }) => <FailoverStatus trunk={trunk} />,
    "#Calls": ({ load }) => load && count(load.calls),
    "#Attempts": ({ load }) => load && count(load.attempts),
    "#Answered": ({ load }) =>
      load?.attempts ? percent(load.answered / load.attempts) : undefined,
    "#Action": ({ id }) => (
      <OpenButton kind="link" opens={<TestDialog id={id} />}>
        Test<span class="hidden"> {id}</span>
      </OpenButton>
    ),
  };
  const empty = filter ? (
    <Empty icon="search" title="No trunk matches" />
  ) : (
    <Empty icon="trunk" title="No trunks yet">
      <Command text="meshctl trunks put --help" />
    </Empty>
  );
  return (
    <Page title="Trunks" query={stats}>
      {!trunks.error && <Failure error={stats.error} />}
      <Incomplete missing={stats.data?.missing} />
      <Card
        title={trunks.data ? plural(trunks.data.trunks.length, "trunk") : "Trunks"}
        note={stats.data && `Attempts in the last ${span(stats.data.seconds * 1000)}`}
        tools={<Input label="Name or host" value={filter} onInput={setFilter} />}
        footer={<Command text="meshctl trunks list" />}
      >
        <Loaded query={trunks} what="trunks">
          {() => <Table label="Trunks" rows={rows} columns={columns} empty={empty} pageSize={25} />}
        </Loaded>
      </Card>
      <UnknownSources />
    </Page>
  );
}
