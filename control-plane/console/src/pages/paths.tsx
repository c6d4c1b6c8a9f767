import {
  anyOf,
  Callout,
  Card,
  type Columns,
  Command,
  Empty,
  Segmented,
  Select,
  Status,
  shell,
  Table,
  url,
} from "ui";
import { LIVE, ONCE } from "ui/query";
import { useParam } from "ui/router";
import { type Link, useOverview, usePopIds, useQuery } from "../api";
import { count, millis, percent, span, words } from "../format";
import { isAppNode, Loaded, More, Page, PopLink } from "../page";
import { reportedState } from "../status";

const REASONS: Record<string, string> = {
  first: "It was the first path to respond.",
  gone: "The previous path no longer exists.",
  down: "The previous path stopped responding.",
  drained: "The previous path was drained, or lost its BGP route.",
  better: "It was better than the previous path.",
  lossy: "The previous path lost too many packets.",
  both: "Media had just moved, so both paths carried it.",
  suspect: "The path did not respond in time, so packets were duplicated.",
  some_loss: "The path lost a few packets, so they were sent twice.",
  loss: "The path lost packets, so they were duplicated.",
  shaky: "BGP changed the path’s route, so packets were duplicated.",
  clean: "The path was good, so duplication stopped.",
};

/** Follows the lost POPs. A relayed path to one can still measure as good. */
function useLostPops(): string[] {
  const pops = useOverview().data?.pops ?? [];
  return pops.filter((pop) => pop.state === "lost").map((pop) => pop.id);
}

const linkColumns = (lost: string[]): Columns<Link> => ({
  From: (link) => <PopLink id={link.from} />,
  To: (link) => <PopLink id={link.to} />,
  Status: (link) =>
    lost.includes(link.to) ? (
      <Status tone="danger" word={`${link.to} is lost`} />
    ) : link.degraded ? (
      <Status tone="warn" word="Degraded" />
    ) : (
      <Status tone="ok" word="Good" />
    ),
  Path: ({ to, path }) => (path && !lost.includes(to) ? <code>{path}</code> : undefined),
  "#Calls": (link) => count(link.calls),
  "#Round trip": (link) => millis(lost.includes(link.to) ? null : link.rtt_ms),
  "#Loss": (link) => percent(lost.includes(link.to) ? null : link.loss),
  "#Why": ({ from, to }) => (
    <More href={url`/paths?from=${from}&to=${to}`}>
      Explain
      <span class="hidden">
        {" "}
        {from} to {to}
      </span>
    </More>
  ),
});

export const LinkTable = (props: { links: Link[]; pageSize?: number }) => (
  <Table
    label="Links"
    rows={props.links}
    id={(link) => `${link.from} ${link.to}`}
    columns={linkColumns(useLostPops())}
    pageSize={props.pageSize}
    empty={<Empty icon="path" title="No links to show" />}
  />
);

/** The POP's sentences, which begin with its choice and what it would do next. */
const Reasons = ({ sentences: [choice, next, ...rest] }: { sentences: string[] }) => (
  <div class="padded reasons">
    <p class="medium">{choice}</p>
    <p class="secondary">{next}</p>
    {rest.length > 0 && (
      <details class="secondary">
        <summary>Details and legend</summary>
        {rest.map((sentence) => (
          <p key={sentence}>{sentence}</p>
        ))}
      </details>
    )}
  </div>
);

function Explanation({ from, to }: { from: string; to: string }) {
  const [ago, setAgo] = useParam("ago");
  const query = useQuery("GET /v1/paths/{from}/{to}", { from, to, ago }, ago ? ONCE : LIVE);
  const isLost = useLostPops().includes(to) && !ago;
  const tools = (
    <Segmented
      label="Time"
      options={{ "": "Now", "1m": "1 min ago", "10m": "10 min ago", "55m": "55 min ago" }}
      value={ago}
      onChange={setAgo}
    />
  );
  const command = ago
    ? shell`meshctl paths history ${from} ${to} --ago ${ago}`
    : shell`meshctl paths explain ${from} ${to}`;
  return (
    <div class="split">
      <Card title={`From ${from} to ${to}`} tools={tools} footer={<Command text={command} />}>
        <Loaded query={query} what="this path">
          {({ explain, paths, primary, copy }) =>
            isLost ? (
              <Callout tone="warn">
                <b>{to} is lost,</b> so no path reaches it. Choose an earlier time to see the paths
                before that.
              </Callout>
            ) : (
              <>
                {!ago && <Reasons sentences={explain} />}
                <Table
                  label="Candidate paths"
                  rows={paths}
                  id={(row) => row.path}
                  pageSize={10}
                  empty={<Empty icon="path" title="No measurements" />}
                  columns={{
                    Path: (row) => (
                      <span class="row">
                        <code title={row.bgp.join("\n")}>{row.path}</code>
                        {row.path === primary && <span class="tag">Carries calls</span>}
                        {row.path === copy && <span class="tag">Carries copies</span>}
                      </span>
                    ),
                    Status: (row) => <Status {...reportedState(row.state)} />,
                    "#Round trip": (row) => millis(row.rtt_ms),
                    "#Jitter": (row) => millis(row.jitter_ms),
                    "#Loss": (row) => percent(row.loss),
                    "#R factor": (row) => row.r_factor.toFixed(),
                  }}
                />
              </>
            )
          }
        </Loaded>
      </Card>
      <Card title="Changes" note="In the last hour">
        {query.data?.changes.length ? (
          <ol class="findings">
            {query.data.changes
              .toSorted((a, b) => a.seconds_ago - b.seconds_ago)
              .slice(0, 6)
              .map((change, i) => (
                <li key={i}>
                  <div class="row">
                    <h3 class="status busy">
                      {change.primary}
                      {change.copy && ` (copies: ${change.copy})`}
                    </h3>
                    <span class="push small muted">{span(change.seconds_ago * 1000)} ago</span>
                  </div>
                  <p>{REASONS[change.why] ?? words(change.why)}</p>
                </li>
              ))}
          </ol>
        ) : (
          <Empty icon="path" title="No changes to show" />
        )}
      </Card>
    </div>
  );
}

export function PathsPage() {
  const [from, setFrom] = useParam("from");
  const [to, setTo] = useParam("to");
  const query = useQuery("GET /v1/paths", { from });
  const pops = usePopIds();
  const note =
    query.data?.complete === false
      ? "Only those with calls or problems. Choose a POP to see all of its links."
      : "Degraded first, then the busiest";
  return (
    <Page title="Paths" query={query}>
      <div class="row wrap">
        <Select
          label="From POP"
          options={anyOf("From any POP", pops)}
          value={from}
          onChange={setFrom}
        />
        <Select label="To POP" options={anyOf("To any POP", pops)} value={to} onChange={setTo} />
      </div>
      {from && to && <Explanation from={from} to={to} />}
      <Card
        title="Links"
        note={note}
        footer={<Command text={`meshctl paths list${from && shell` ${from}`}`} />}
      >
        <Loaded query={query} what="paths">
          {({ links }) => (
            <LinkTable
              links={links.filter((link) => !isAppNode(link.to) && (from || !to || link.to === to))}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
