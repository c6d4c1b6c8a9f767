import { useEffect, useRef, useState } from "preact/hooks";
import {
  Button,
  Callout,
  Card,
  Command,
  Empty,
  Figure,
  Input,
  Properties,
  Segmented,
  Status,
  shell,
  Table,
  url,
} from "ui";
import { asProblem, Problem, sleep } from "ui/query";
import { useParam } from "ui/router";
import { Confirm } from "../actions";
import { type Reply, request, useQuery } from "../api";
import { messageText } from "../call/layout";
import { count, list, moment, percent, seconds, sum, words } from "../format";
import { CallLink, Failure, Incomplete, Loaded, OpenButton, Page, PopLink, share } from "../page";
import { reportedState } from "../status";
import { addressOf, FailoverStatus, useOutcomes, useTrunks } from "./trunks";

/** A number reserved for fiction, which reaches nobody. */
const FICTITIOUS_NUMBER = "+12025550100";
/** A POP ends a test within 45 s. */
const TEST_TIMEOUT_MS = 75_000;
const MAX_TRACED_MESSAGES = 500;

/** The document of a POP's answer, which the API leaves untyped. */
interface TestReport {
  state: string;
  works: boolean;
  finding: string;
  fix: string | null;
  call_id: string | null;
  checks: { topic: string; grade: string; finding: string }[];
}

async function placeTestCall(
  trunk_id: string,
  to: string,
  from: string,
  abort: AbortSignal,
): Promise<TestReport> {
  const body = { test_id: crypto.randomUUID(), to, from, pop_id: "", begun: false };
  for (const began = Date.now(); Date.now() - began < TEST_TIMEOUT_MS; await sleep(500)) {
    const { pop_id, answer } = await request(
      "POST /v1/trunks/{trunk_id}/test",
      { trunk_id },
      body,
      abort,
    );
    const report = answer?.document as TestReport | undefined;
    if (report?.state === "done") return report;
    body.pop_id = pop_id;
    body.begun ||= report?.state === "calling";
  }
  throw new Problem(0, `POP ${body.pop_id} did not finish the test in time.`, "Check its log.");
}

export function TestDialog({ id }: { id: string }) {
  const [typedTo, setTo] = useState("");
  const [typedFrom, setFrom] = useState("");
  const [report, setReport] = useState<TestReport | "calling">();
  const closed = useRef(new AbortController());
  useEffect(() => () => closed.current.abort(), []);
  const to = typedTo.replace(/[ -]/g, "");
  const from = typedFrom.replace(/[ -]/g, "");
  const test = () => {
    setReport("calling");
    return placeTestCall(id, to || FICTITIOUS_NUMBER, from, closed.current.signal)
      .finally(() => setReport(undefined))
      .then(setReport);
  };
  const command =
    shell`meshctl trunks test ${id}` +
    (to && shell` --to ${to}`) +
    (from && shell` --from ${from}`);
  return (
    <Confirm
      title={`Test ${id}`}
      verb="Place a test call"
      command={command}
      action={test}
      staysOpen
    >
      <p>
        A POP places a real call, which the carrier may bill. Without a number it calls{" "}
        {FICTITIOUS_NUMBER}, which reaches nobody.
      </p>
      <div class="row fill">
        <Input label="Number to call" value={typedTo} onInput={setTo} />
        <Input label="Caller ID (optional)" value={typedFrom} onInput={setFrom} />
      </div>
      <div class="stack" role="status">
        {report === "calling" && <Status tone="busy" word="Calling, for up to 45 s" />}
        {typeof report === "object" && (
          <>
            <Callout tone={report.works ? "ok" : "warn"} icon={report.works ? "check" : "alert"}>
              <b>{report.works ? "The trunk works:" : "The test did not pass:"}</b> {report.finding}
              . {report.fix} {report.call_id && <CallLink id={report.call_id} />}
            </Callout>
            <Properties
              of={Object.fromEntries(
                report.checks.map((check) => [
                  words(check.topic),
                  <>
                    <Status {...reportedState(check.grade)} />{" "}
                    <span class="secondary">{check.finding}</span>
                  </>,
                ]),
              )}
            />
          </>
        )}
      </div>
    </Confirm>
  );
}

type TracePage = Reply<"GET /v1/trunks/{trunk_id}/trace">;

function useTrace(trunk_id: string) {
  const [isOn, setIsOn] = useState(false);
  const [trace, setTrace] = useState<Partial<TracePage> & { error?: Problem }>({});
  useEffect(() => {
    if (!isOn) return;
    const abort = new AbortController();
    const follow = async () => {
      let all: TracePage = { cursor: "", dropped: 0, messages: [], missing: [] };
      // POPs end a trace that nobody reads, so a hidden tab stops it instead of pausing.
      for (; !document.hidden; await sleep(1000)) {
        const page = await request(
          "GET /v1/trunks/{trunk_id}/trace",
          { trunk_id, cursor: all.cursor },
          undefined,
          abort.signal,
        );
        const messages = [...page.messages.toReversed(), ...all.messages].slice(
          0,
          MAX_TRACED_MESSAGES,
        );
        all = { ...page, messages };
        setTrace(all);
      }
    };
    follow()
      .catch(
        (error) =>
          abort.signal.aborted || setTrace((trace) => ({ ...trace, error: asProblem(error) })),
      )
      .then(() => abort.signal.aborted || setIsOn(false));
    return () => abort.abort();
  }, [isOn, trunk_id]);
  return { ...trace, isOn, toggle: () => setIsOn(!isOn) };
}

function Trace({ id }: { id: string }) {
  const { messages = [], dropped, missing, error, isOn, toggle } = useTrace(id);
  const empty = (
    <Empty
      icon="pulse"
      title={isOn ? "Waiting for messages" : "See this trunk’s SIP messages as they happen"}
    />
  );
  return (
    <Card
      title="Trace"
      note={dropped ? `${count(dropped)} dropped` : "Newest first"}
      tools={<Button onClick={toggle}>{isOn ? "Stop" : "Start"} trace</Button>}
      footer={<Command text={shell`meshctl trunks trace ${id}`} />}
    >
      <Failure error={error} />
      <Incomplete missing={missing} />
      <Table
        label="SIP messages"
        rows={messages}
        id={(row) => JSON.stringify(row)}
        pageSize={15}
        empty={empty}
        columns={{
          "Time, UTC": ({ message }) => <time class="secondary">{moment(message.at_ms)}</time>,
          POP: (row) => <PopLink id={row.pop} />,
          Direction: ({ message }) =>
            `${message.sent ? "To" : "From"} ${message.peer ?? "the peer"}`,
          Message: ({ message }) => <bdi class="medium">{messageText(message)}</bdi>,
          "SIP Call-ID": (row) => <code>{row.sip_call_id}</code>,
          Call: (row) => row.call_id && <CallLink id={row.call_id} />,
        }}
      />
    </Card>
  );
}

const commonest = (counts: Record<string, number>) =>
  Object.entries(counts)
    .sort((a, b) => b[1] - a[1])
    .slice(0, 3)
    .map(([name, n]) => `${words(name)} (${count(n)})`)
    .join(", ") || undefined;

function Statistics({ trunk, pops, max_calls }: Reply<"GET /v1/trunks/{trunk_id}/stats">) {
  const rows = pops.flatMap(({ pop, directions }) =>
    directions.map((each) => ({
      ...each,
      pop,
      attempts: sum(Object.values(each.outcomes)),
      answered: each.outcomes.answered ?? 0,
    })),
  );
  const attempts = sum(rows.map((row) => row.attempts));
  const slowest = Math.max(0, ...rows.map((row) => row.post_dial_delay_p95_seconds ?? 0));
  const delay = (value: number | null) => (value === null ? undefined : seconds(value * 1000));
  return (
    <>
      <dl class="card figures">
        <Figure name="Active calls" value={count(sum(rows.map((row) => row.calls)))}>
          {max_calls ? (
            `At most ${count(max_calls)} at each POP`
          ) : (
            <a href={url`/calls?trunk=${trunk}`}>See the calls</a>
          )}
        </Figure>
        <Figure name="Attempts" value={count(attempts)}>
          <a href={url`/calls?show=failed&trunk=${trunk}`}>See the failed ones</a>
        </Figure>
        <Figure
          name="Answer ratio"
          {...share(attempts ? sum(rows.map((row) => row.answered)) / attempts : null)}
        >
          In both directions
        </Figure>
        <Figure name="Post-dial delay" value={slowest ? slowest.toFixed(2) : undefined} unit=" s">
          95th percentile, at the slowest POP
        </Figure>
      </dl>
      <Card title="Health" note="As each POP sees it">
        <Table
          label="Health"
          rows={pops}
          id={(row) => row.pop}
          pageSize={10}
          empty={<Empty icon="server" title="No POP reports on this trunk" />}
          columns={{
            POP: (row) => <PopLink id={row.pop} />,
            Status: (row) => <Status {...reportedState(row.health.state)} />,
            Detail: ({ health }) =>
              health.finding === health.state ? undefined : (
                <span class="secondary long">{health.finding}</span>
              ),
            Registration: ({ registration }) =>
              registration && (
                <span class="long">
                  <Status {...reportedState(registration.state)} />
                  <br />
                  {registration.finding}
                </span>
              ),
          }}
        />
      </Card>
      <Card title="Traffic" footer={<Command text={shell`meshctl trunks show ${trunk}`} />}>
        <Table
          label="Traffic"
          rows={rows}
          id={(row) => `${row.pop} ${row.direction}`}
          pageSize={10}
          empty={<Empty icon="phone" title="No calls in this period" />}
          columns={{
            POP: (row) => <PopLink id={row.pop} />,
            Direction: (row) => words(row.direction),
            "#Calls": (row) => count(row.calls),
            "#Attempts": (row) => count(row.attempts),
            "#Answered": (row) => (row.attempts ? percent(row.answered / row.attempts) : undefined),
            "#Delay, median": (row) => delay(row.post_dial_delay_p50_seconds),
            "#SIP status": (row) => commonest(row.statuses),
            "#Ended by": (row) => commonest(row.causes),
          }}
        />
      </Card>
    </>
  );
}

export function TrunkPage({ id }: { id: string }) {
  const [since, setSince] = useParam("since", "15m");
  const query = useQuery("GET /v1/trunks/{trunk_id}/stats", { trunk_id: id, since });
  const trunk = useTrunks().data?.trunks.find((trunk) => trunk.trunk_id === id);
  const outcome = useOutcomes();
  const facts = trunk && {
    Address: addressOf(trunk),
    POPs: list(trunk.pop_ids ?? []),
    Sources: list(trunk.sources ?? [], 3),
    Codecs: trunk.codecs?.join(", ") || "All",
    ...(!trunk.profile?.phone && {
      Failover: <FailoverStatus trunk={trunk} />,
      "If a POP fails": outcome(id, "pop_loss"),
      "If a region fails": outcome(id, "region_loss"),
    }),
  };
  return (
    <Page title={id} parent={{ title: "Trunks", href: "/trunks" }} query={query}>
      <div class="row wrap">
        <Properties class="facts" of={facts ?? {}} />
        <div class="row push">
          <Segmented
            label="Period"
            options={{ "15m": "15 min", "1h": "1 hour", "2h": "2 hours" }}
            value={since}
            onChange={setSince}
          />
          {trunk && (
            <OpenButton kind="primary" opens={<TestDialog id={id} />}>
              Test
            </OpenButton>
          )}
        </div>
      </div>
      <Loaded query={query} what="this trunk">
        {(report) => <Statistics {...report} />}
      </Loaded>
      {trunk && <Trace id={id} />}
    </Page>
  );
}
