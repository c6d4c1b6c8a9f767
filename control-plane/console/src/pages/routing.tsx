import {
  anyOf,
  Callout,
  Card,
  Command,
  Empty,
  Input,
  Properties,
  Select,
  shell,
  Table,
  useStore,
  visible,
} from "ui";
import { ONCE, SLOW } from "ui/query";
import { useParam } from "ui/router";
import { usePopIds, useQuery } from "../api";
import { list, matches, plural, words } from "../format";
import { Loaded, Page, PopLink, privateSearch, TrunkLink } from "../page";
import { PrivateSearch } from "./calls";
import { useTrunkIds } from "./trunks";

/** The document of a POP's answer, which the API leaves untyped. */
interface Plan {
  pop: string;
  to: string | null;
  route: string | null;
  refusal: { reason: string; why: string } | null;
  candidates: {
    trunk: string;
    pop: string;
    sent: string;

    price: { per_minute: string; currency: string } | null;
    why: string[];
  }[];
}

function Candidates({ plan, sentences }: { plan: Plan; sentences: string }) {
  const { candidates, refusal } = plan;
  return (
    <>
      {refusal ? (
        <Callout tone="warn">
          <b>{plan.pop} would refuse this call.</b> {refusal.why}
        </Callout>
      ) : (
        <Callout tone="ok" icon="route">
          <b>
            {plan.pop} would route this call{candidates[0] && ` to ${candidates[0].trunk}`}.
          </b>{" "}
          <span class="secondary">{plan.route && `It matches the route ${plan.route}.`}</span>
        </Callout>
      )}
      <Table
        label="Candidates"
        rows={candidates}
        id={(row) => candidates.indexOf(row)}
        columns={{
          Order: (row) => candidates.indexOf(row) + 1,
          Trunk: (row) => <TrunkLink id={row.trunk} />,
          "Leaves at": (row) => <PopLink id={row.pop} />,
          "Sent as": (row) => <code>{row.sent}</code>,
          "#Per minute": ({ price }) => price && `${price.per_minute} ${price.currency}`,
          Why: (row) => <span class="secondary long">{row.why.join("; ")}</span>,
        }}
      />
      <pre class="padded runbook">{sentences}</pre>
    </>
  );
}

function NumberRecord({ e164 }: { e164: string }) {
  const query = useQuery("GET /v1/numbers/{e164}", { e164, consistency: "local" }, ONCE);
  return (
    <Card title="Number" footer={<Command text={shell`meshctl numbers get ${e164}`} />}>
      {query.error?.status === 404 ? (
        <Empty icon="phone" title="Not one of your numbers" />
      ) : (
        <Loaded query={query} what="this number">
          {(number) => (
            <div class="padded">
              <Properties
                of={{
                  Number: number.e164,
                  State: words(number.state ?? ""),
                  Tenant: number.tenant,
                  Pool: number.pool,
                  Country: number.country,
                  Carrier: number.carrier,
                  "Goes to": list(number.candidates?.map(candidateName) ?? []),
                }}
              />
            </div>
          )}
        </Loaded>
      )}
    </Card>
  );
}

const candidateName = (candidate: { trunk_id?: string; app_id?: string }) =>
  candidate.trunk_id || `app ${candidate.app_id}`;

function Explanation({ dialled, from, pop }: { dialled: string; from: string; pop: string }) {
  const query = useQuery("POST /v1/routing/explain", {}, ONCE, {
    dialled,
    trunk_id: from,
    pop_id: pop,
  });
  const plan = query.data?.answer?.document as Plan | undefined;
  const e164 = plan?.to?.startsWith("+") && plan.to;
  const command =
    shell`meshctl routes explain ${dialled}` +
    (from && shell` --from ${from}`) +
    (pop && shell` --pop ${pop}`);
  return (
    <div class={e164 ? "split" : "stack"}>
      <Card title="Route" note={<bdi>{visible(dialled)}</bdi>} footer={<Command text={command} />}>
        <Loaded query={query} what="this route">
          {({ answer }) => plan && <Candidates plan={plan} sentences={answer?.words ?? ""} />}
        </Loaded>
      </Card>
      {e164 && <NumberRecord e164={e164} />}
    </div>
  );
}

export function RoutingPage() {
  const dialled = useStore(privateSearch).replace(/[ ()-]/g, "");
  const [from, setFrom] = useParam("from");
  const [pop, setPop] = useParam("pop");
  const [filter, setFilter] = useParam("q");
  const routes = useQuery("GET /v1/routes", { consistency: "local" }, SLOW);
  const pops = usePopIds();
  const trunks = useTrunkIds();
  const rows = (routes.data?.routes ?? []).filter((route) =>
    matches(filter, route.route_id, ...(route.candidates ?? []).map(candidateName)),
  );
  const empty = filter ? (
    <Empty icon="search" title="No route matches" />
  ) : (
    <Empty icon="route" title="No routes yet">
      <Command text="meshctl routes put --help" />
    </Empty>
  );
  return (
    <Page title="Routing" query={routes}>
      <div class="row wrap">
        <PrivateSearch label="Called number" verb="Explain" />
        <Select
          label="Inbound trunk"
          options={anyOf("From any trunk", trunks)}
          value={from}
          onChange={setFrom}
        />
        <Select
          label="Ingress POP"
          options={anyOf("At any POP", pops)}
          value={pop}
          onChange={setPop}
        />
      </div>
      {dialled ? (
        <Explanation dialled={dialled} from={from} pop={pop} />
      ) : (
        <Empty icon="route" title="Where would a call go?">
          <p>Enter a number, and a POP explains its choice. No call is placed.</p>
        </Empty>
      )}
      <Card
        title={routes.data ? plural(routes.data.routes.length, "route") : "Routes"}
        note="The longest matching prefix wins"
        tools={<Input label="Route or trunk" value={filter} onInput={setFilter} />}
        footer={<Command text="meshctl routes list" />}
      >
        <Loaded query={routes} what="routes">
          {() => (
            <Table
              label="Routes"
              rows={rows}
              id={(route) => route.route_id ?? ""}
              empty={empty}
              pageSize={25}
              columns={{
                Name: (route) => <span class="medium">{route.route_id}</span>,
                Prefix: (route) => (route.prefix ? <code>+{route.prefix}</code> : "Any number"),
                "Candidates, by priority": (route) =>
                  route.candidates
                    ?.toSorted((a, b) => (a.priority ?? 0) - (b.priority ?? 0))
                    .map(candidateName)
                    .join(", "),
                Order: (route) => (
                  <span class="secondary">
                    {route.policy?.least_cost ? "Cheapest first" : "By priority and weight"}
                  </span>
                ),
              }}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
