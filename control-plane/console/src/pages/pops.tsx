import {
  Badge,
  Button,
  Card,
  type Columns,
  Command,
  Empty,
  Figure,
  Input,
  Meter,
  Properties,
  Segmented,
  Status,
  shell,
  Table,
  url,
} from "ui";
import { ONCE, SLOW } from "ui/query";
import { useParam } from "ui/router";
import { DrainDialog, Prediction, SteerDialog } from "../actions";
import { type Overview, type Pop, useOverview, useQuery } from "../api";
import { count, matches, percent, plural, span, words } from "../format";
import { Loaded, More, OpenButton, Page, PopLink, share, TrunkLink } from "../page";
import {
  groupBySite,
  hasMembers,
  isDown,
  SITE_PREFIX,
  type Site,
  servingCount,
  siteState,
} from "../sites";
import { popState, worstFirst } from "../status";
import { FindingList } from "./findings";
import { LinkTable } from "./paths";

function capacity({ calls, calls_limit }: Pop) {
  if (!calls_limit) return undefined;
  const share = calls / calls_limit;
  return (
    <div class="row">
      <Meter share={share} tone={share >= 0.8 ? "warn" : undefined} />
      <span class="small muted num">{Math.round(share * 100)}%</span>
    </div>
  );
}

function action(site: Site) {
  const { id, state, cordoned } = site;
  if (hasMembers(site))
    return (
      <More href={url`/pops/${id}`}>
        Members<span class="hidden"> of {site.name}</span>
      </More>
    );
  if (state === "lost") return <More href={url`/pops/${id}`}>Details</More>;
  const isDone = cordoned && state !== "draining";
  const word = isDone ? "Uncordon" : state === "draining" ? "Progress" : "Drain";
  return (
    <OpenButton
      kind="link"
      opens={isDone ? <SteerDialog id={id} verb="uncordon" /> : <DrainDialog id={id} />}
    >
      {word}
      <span class="hidden"> {id}</span>
    </OpenButton>
  );
}

const NO_POPS = (
  <Empty icon="server" title="No POP has joined yet">
    <Command text="meshctl tokens create --pop NAME --region REGION" />
  </Empty>
);

const serving = ({ members }: Site) => `${servingCount(members)} of ${members.length}`;

export function PopTable({
  sites,
  extra,
  empty = NO_POPS,
}: {
  sites: Site[];
  extra?: Columns<Site>;
  empty?: typeof NO_POPS;
}) {
  const columns: Columns<Site> = {
    Name: ({ id, name, location }) => (
      <>
        <a class="name" href={url`/pops/${id}`}>
          {name}
        </a>{" "}
        <span class="muted place">{location?.city}</span>
      </>
    ),
    Status: (site) => <Status {...siteState(site)} />,
    ...(sites.some(hasMembers) && { Serving: serving }),
    ...extra,
    "#Calls": (site) => (isDown(site) ? undefined : count(site.calls)),
    "Capacity used": capacity,
    "#Media load": (pop) =>
      pop.busy_percent === null ? undefined : `${Math.round(pop.busy_percent)}%`,
    "#Good audio": (pop) => percent(pop.good_audio),
    "#Action": action,
  };
  return (
    <Table
      label="POPs"
      rows={sites}
      id={(site) => `${site.region} ${site.id}`}
      columns={columns}
      empty={empty}
    />
  );
}

export function Failovers({ takeovers, waiting }: Pick<Overview, "takeovers" | "waiting">) {
  return (
    <Card
      title="Failovers"
      note="Calls taken over from a lost POP"
      footer={<Command text="meshctl takeovers list" />}
    >
      <Table
        label="Legs that are waiting to move"
        rows={waiting}
        id={(row) => `${row.pop} ${row.trunk}`}
        pageSize={10}
        columns={{
          "Waiting at": (row) => <PopLink id={row.pop} />,
          Trunk: (row) => <TrunkLink id={row.trunk} />,
          "#Legs": (row) => count(row.legs),
        }}
      />
      <Table
        label="Failovers"
        rows={takeovers}
        id={(row) => `${row.from} ${row.to}`}
        pageSize={10}
        empty={<Empty icon="shield" title="No call has failed over recently" />}
        columns={{
          From: (row) => <PopLink id={row.from} />,
          To: (row) => <PopLink id={row.to} />,
          "#Calls": (row) => <a href={url`/calls?show=moved&pop=${row.to}`}>{count(row.calls)}</a>,
          "#When": (row) => `${span(row.seconds_ago * 1000)} ago`,
        }}
      />
    </Card>
  );
}

function listTitle({ pops }: Overview) {
  const sites = groupBySite(pops);
  const title = plural(pops.length, "POP");
  return sites.some(hasMembers) ? `${title} in ${plural(sites.length, "site")}` : title;
}

export function PopsPage() {
  const query = useOverview();
  const [filter, setFilter] = useParam("q");
  const [show, setShow] = useParam("show", "all");
  const isShown = (site: Site) =>
    matches(
      filter,
      site.name,
      site.region,
      site.location?.city,
      ...site.members.map((pop) => pop.id),
    ) &&
    (show === "all" || popState(site).tone !== "ok");
  const tools = (
    <>
      <Input label="Name, city or region" value={filter} onInput={setFilter} />
      <Segmented
        label="Status"
        options={{ all: "All", attention: "Need attention" }}
        value={show}
        onChange={setShow}
      />
    </>
  );
  return (
    <Page title="POPs" query={query}>
      <Loaded query={query} what="POPs">
        {(overview) => (
          <>
            <Card
              title={listTitle(overview)}
              note="Sorted by status"
              tools={tools}
              footer={<Command text="meshctl pops list" />}
            >
              <PopTable
                sites={worstFirst(groupBySite(overview.pops).filter(isShown))}
                extra={{ Region: (pop) => pop.region, Version: (pop) => pop.version || undefined }}
                empty={
                  overview.pops.length ? <Empty icon="search" title="No POP matches" /> : undefined
                }
              />
            </Card>
            <Failovers {...overview} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

export function Outage({ id }: { id: string }) {
  const preview = useQuery("GET /v1/drills/preview", { pop: id }, ONCE);
  return (
    <Card
      title="If it failed now"
      tools={<Button onClick={preview.refresh}>Check again</Button>}
      footer={<Command text={shell`meshctl drills preview pop-loss ${id}`} />}
    >
      <Loaded query={preview} what="the preview">
        {(data) => (
          <div class="stack padded">
            <Prediction {...data} />
          </div>
        )}
      </Loaded>
    </Card>
  );
}

function PopFindings({ id }: { id: string }) {
  const query = useQuery("GET /v1/findings", { subject: id }, SLOW);
  return (
    <Card title="Findings" tools={<More href={url`/findings?subject=${id}`}>View all</More>}>
      <Loaded query={query} what="findings" showsMissing>
        {({ findings }) => <FindingList findings={findings.slice(0, 4)} />}
      </Loaded>
    </Card>
  );
}

/** The buttons that take a POP or a site out of service, and put it back. */
export function Steering({ id, pops }: { id: string; pops: Pop[] }) {
  const running = pops.filter((pop) => pop.state !== "lost");
  const isCordoned = pops.some((pop) => pop.cordoned);
  const isDraining =
    running.some((pop) => pop.state === "draining") && running.every((pop) => pop.cordoned);
  return (
    <>
      <OpenButton
        kind="push"
        opens={<SteerDialog id={id} verb={isCordoned ? "uncordon" : "cordon"} />}
      >
        {isCordoned ? "Uncordon" : "Cordon"}
      </OpenButton>
      {running.length > 0 && (
        <OpenButton kind="primary" opens={<DrainDialog id={id} />}>
          {isDraining ? "Drain progress" : "Drain"}
        </OpenButton>
      )}
    </>
  );
}

function PopDetail({ pop, overview }: { pop: Pop; overview: Overview }) {
  const { id } = pop;
  const isLost = pop.state === "lost";
  const involves = (pair: { from: string; to: string }) => pair.from === id || pair.to === id;
  const facts = {
    State: words(pop.detail),
    Site: pop.site && <a href={url`/pops/${SITE_PREFIX + pop.site}`}>{pop.site}</a>,
    Partner: pop.partner && <PopLink id={pop.partner} />,
    Region: pop.region,
    City: pop.location?.city,
    Version: pop.version,
  };
  return (
    <>
      <div class="row wrap">
        <Properties class="facts" of={facts} />
        <Steering id={id} pops={[pop]} />
      </div>
      <dl class="card figures">
        <Figure
          name="Calls"
          value={isLost ? undefined : count(pop.calls)}
          unit={pop.calls_limit ? ` of ${count(pop.calls_limit)}` : ""}
        >
          <a href={url`/calls?show=live&pop=${id}`}>See the calls</a>
        </Figure>
        <Figure name="Without standby" value={pop.unguarded ?? undefined}>
          Legs that a failure would drop
        </Figure>
        <Figure name="Media load" value={pop.busy_percent?.toFixed()} unit="%">
          Of the media threads
        </Figure>
        <Figure name="Good audio" {...share(pop.good_audio)}>
          MOS of 3.6 or better
        </Figure>
      </dl>
      <div class="halves">
        {!isLost && <Outage id={id} />}
        <PopFindings id={id} />
        <Card
          title="Links"
          note="With calls, or degraded"
          tools={<More href={url`/paths?from=${id}`}>All paths</More>}
        >
          <LinkTable links={overview.links.filter(involves)} pageSize={10} />
        </Card>
        <Failovers
          takeovers={overview.takeovers.filter(involves)}
          waiting={overview.waiting.filter((row) => row.pop === id)}
        />
      </div>
    </>
  );
}

export function PopPage({ id }: { id: string }) {
  const query = useOverview();
  const pop = query.data?.pops.find((pop) => pop.id === id);
  return (
    <Page
      title={id}
      parent={{ title: "POPs", href: "/pops" }}
      query={query}
      summary={pop && <Badge {...popState(pop)} />}
    >
      <Loaded query={query} what="this POP">
        {(overview) =>
          pop ? (
            <PopDetail pop={pop} overview={overview} />
          ) : (
            <Empty icon="search" title="The mesh has no POP of this name" />
          )
        }
      </Loaded>
    </Page>
  );
}
