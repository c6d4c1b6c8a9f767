import { Callout, Card, type Columns, Command, type State, Status, Table } from "ui";
import { ONCE } from "ui/query";
import { type Reply, useQuery } from "../api";
import { list, plural, span, words } from "../format";
import { Loaded, Page, PopLink } from "../page";

type Host = Reply<"GET /v1/hosts">["hosts"][number];
type Role = Host["roles"][number];

const roleName = ({ name }: Role) => (name === "desk" ? name : words(name));

/** A host has one POP for each member of its site. */
function roleNames(roles: Role[]): string[] {
  const names = roles.map(roleName);
  return [...new Set(names)].map((name) => {
    const times = names.filter((each) => each === name).length;
    return times > 1 ? plural(times, name) : name;
  });
}

function hostState({ roles, standby }: Host): State {
  const down = roles.filter((role) => !role.is_up);
  if (down.length === 0) return { tone: "ok", word: standby ? "Standby" : "Up" };
  if (down.length === roles.length) return { tone: "danger", word: "Lost" };
  return { tone: "danger", word: `${list(roleNames(down))} down` };
}

function timeLeft(seconds: number | null) {
  if (seconds === null) return undefined;
  return seconds > 0 ? span(seconds * 1000) : <Status tone="danger" word="Expired" />;
}

function lastBackup({ backup }: Host) {
  if (!backup) return <span class="muted">None known</span>;
  const { age_seconds, finding } = backup;
  const age = age_seconds === null ? "None yet" : `${span(age_seconds * 1000)} ago`;
  if (finding) return <Status tone="danger" word={`${age}, ${finding.replace("backup_", "")}`} />;
  return <Status tone={age_seconds === null ? "idle" : "ok"} word={age} />;
}

const COLUMNS: Columns<Host> = {
  Host: ({ id, region, roles }) => (
    <>
      {roles[0]?.name === "pop" ? <PopLink id={id} /> : <span class="medium">{id}</span>}{" "}
      <span class="muted place">{region}</span>
    </>
  ),
  Status: (host) => <Status {...hostState(host)} />,
  Roles: (host) => roleNames(host.roles).join(", "),
  Address: (host) => <code>{host.address}</code>,
  URL: (host) => host.url,
  "#Node certificate left": (host) => timeLeft(host.certificate_seconds),
  "#Web certificate left": (host) => timeLeft(host.web_certificate_seconds),
  "Last backup": lastBackup,
};

export function HostsPage() {
  // Each request connects to every host's URL, so it is not repeated.
  const query = useQuery("GET /v1/hosts", {}, ONCE);
  return (
    <Page title="Hosts" query={query}>
      <Loaded query={query} what="hosts">
        {({ hosts }) => (
          <>
            {hosts.map(
              ({ id, web_problem }) =>
                web_problem && (
                  <Callout key={id} tone="warn">
                    <b>Browsers may not reach {id}.</b> <span class="secondary">{web_problem}</span>
                  </Callout>
                ),
            )}
            <Card
              title={plural(hosts.length, "host")}
              footer={<Command text="meshctl hosts list" />}
            >
              <Table label="Hosts" rows={hosts} columns={COLUMNS} />
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}
