import { useState } from "preact/hooks";
import {
  Button,
  Card,
  type Columns,
  Command,
  Empty,
  Input,
  Segmented,
  Status,
  Table,
  useSettled,
} from "ui";
import { LIVE, ONCE } from "ui/query";
import { useParam } from "ui/router";
import { type Reply, useQuery } from "../api";
import { count, moment } from "../format";
import { Loaded, Page } from "../page";

const PAGE_SIZE = 50;

/** `REASON_DENIED` in raft.proto. */
const DENIED = 20;

const COLUMNS: Columns<Reply<"GET /v1/audit">["rows"][number]> = {
  "Time, UTC": (row) => <time class="secondary">{moment(row.log_time_ms)}</time>,
  Who: (row) => <span class="medium">{row.principal}</span>,
  Action: (row) => <code>{row.action}</code>,
  Resource: (row) => row.resource || undefined,
  Outcome: ({ reason }) =>
    reason === 0 ? (
      <Status tone="ok" word="Done" />
    ) : reason === DENIED ? (
      <Status tone="danger" word="Denied" />
    ) : (
      <Status tone="warn" word="Refused" />
    ),
  "#Entry": (row) => <span class="muted">{count(row.sequence)}</span>,
};

export function AuditPage() {
  const [principal, setPrincipal] = useParam("principal");
  const [action, setAction] = useParam("action");
  const [show, setShow] = useParam("show", "all");
  const [before, setBefore] = useParam("before");
  const [linkedResource, linkResource] = useParam("resource");
  const [resource, setResource] = useState(linkedResource);
  const changeResource = (text: string) => {
    setResource(text);
    // Digits may be a telephone number, which must not reach the history.
    linkResource(/\d{3}/.test(text) ? "" : text);
  };
  const fromNewest = (set: (value: string) => void) => (value: string) => {
    set(value);
    setBefore("");
  };
  const filters = {
    principal: useSettled(principal),
    action: useSettled(action),
    resource: useSettled(resource),
    changes_only: show === "changes",
  };
  const query = useQuery(
    "GET /v1/audit",
    {
      ...filters,
      consistency: "local",
      newest_first: true,
      page_size: PAGE_SIZE,
      before: Number(before),
    },
    before ? ONCE : LIVE,
  );
  const oldest = query.data?.rows[PAGE_SIZE - 1];
  const tools = (
    <>
      <Button disabled={!before} onClick={() => setBefore("")}>
        Newest
      </Button>
      <Button disabled={!oldest} onClick={() => setBefore(String(oldest?.sequence))}>
        Older
      </Button>
    </>
  );
  return (
    <Page title="Audit log" query={query}>
      <div class="row wrap">
        <Input label="Who" value={principal} onInput={fromNewest(setPrincipal)} />
        <Input label="Action" value={action} onInput={fromNewest(setAction)} />
        <Input label="Resource" value={resource} onInput={fromNewest(changeResource)} />
        <Segmented
          label="Entries to show"
          options={{ all: "All", changes: "Changes only" }}
          value={show}
          onChange={fromNewest(setShow)}
        />
      </div>
      <Card
        title="Newest first"
        note="Entries say what was changed, but not the values"
        tools={tools}
        footer={<Command text="meshctl audit list" />}
      >
        <Loaded query={query} what="the audit log">
          {({ rows }) => (
            <Table
              label="Audit log"
              rows={rows}
              id={(row) => row.sequence}
              columns={COLUMNS}
              empty={<Empty icon="log" title="No entry matches" />}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
