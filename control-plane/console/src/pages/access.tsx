import { Card, Command, Empty, Input, Properties, Status, shell, Table } from "ui";
import { SLOW } from "ui/query";
import { useParam } from "ui/router";
import { Confirm } from "../actions";
import { request, useQuery } from "../api";
import { matches, moment, span, words } from "../format";
import { Loaded, OpenButton, Page } from "../page";

/** The doctor warns this long before a program's token expires. */
const EXPIRY_WARNING_MS = 14 * 86_400_000;

function RevokeButton({ id, of, kind }: { id: string; of: string; kind: "api" | "join" }) {
  const action = () => request(`DELETE /v1/${kind}-tokens/{token_id}`, { token_id: id });
  const dialog = (
    <Confirm
      title="Revoke a token"
      verb="Revoke"
      kind="destructive"
      command={shell`meshctl tokens revoke ${id}`}
      action={action}
    >
      <p>
        This token of <b>{of}</b> will stop working. That cannot be undone.
      </p>
    </Confirm>
  );
  return (
    <OpenButton kind="link" opens={dialog}>
      Revoke<span class="hidden"> {id}</span>
    </OpenButton>
  );
}

function ApiTokens({ filter, own }: { filter: string; own?: string }) {
  const query = useQuery("GET /v1/api-tokens", { consistency: "local" }, SLOW);
  const empty = (
    <Empty icon="lock" title={filter ? "No token matches" : "No tokens or sessions"}>
      {!filter && <Command text="meshctl tokens create --api NAME --role viewer" />}
    </Empty>
  );
  return (
    <Card title="API tokens and sessions" footer={<Command text="meshctl tokens list --api" />}>
      <Loaded query={query} what="API tokens">
        {({ tokens }) => (
          <Table
            label="API tokens and sessions"
            rows={tokens.filter((token) => matches(filter, token.principal, token.token_id))}
            id={(token) => token.token_id ?? ""}
            pageSize={10}
            empty={empty}
            columns={{
              Principal: (token) => (
                <span class="row medium">
                  {token.principal}
                  {token.token_id === own && <span class="tag">This session</span>}
                </span>
              ),
              Kind: (token) => words(token.kind ?? ""),
              ID: (token) => <code>{token.token_id}</code>,
              "Created, UTC": (token) => (
                <span class="secondary">
                  {moment(token.created_ms ?? 0)} by {token.created_by}
                </span>
              ),
              Expires: ({ kind, expires_ms = 0 }) => (
                <Status
                  tone={
                    kind === "program" && expires_ms - Date.now() < EXPIRY_WARNING_MS
                      ? "warn"
                      : "ok"
                  }
                  word={`In ${span(expires_ms - Date.now())}`}
                />
              ),
              "#Action": ({ token_id = "", principal = "" }) => (
                <RevokeButton id={token_id} of={principal} kind="api" />
              ),
            }}
          />
        )}
      </Loaded>
    </Card>
  );
}

function JoinTokens({ filter }: { filter: string }) {
  const query = useQuery("GET /v1/join-tokens", { consistency: "local" }, SLOW);
  return (
    <Card title="Join tokens" note="For new hosts" footer={<Command text="meshctl tokens list" />}>
      <Loaded query={query} what="join tokens">
        {({ tokens }) => (
          <Table
            label="Join tokens"
            rows={tokens.filter((token) => matches(filter, token.name, token.token_id))}
            id={(token) => token.token_id}
            pageSize={10}
            empty={<Empty icon="server" title="No join tokens" />}
            columns={{
              Host: (token) => (
                <span class="medium">
                  {token.kind}/{token.name}
                </span>
              ),
              Status: ({ used_ms, expires_ms }) =>
                !used_ms && expires_ms > Date.now() ? (
                  <Status tone="busy" word={`Valid for ${span(expires_ms - Date.now())}`} />
                ) : (
                  <Status tone="idle" word={used_ms ? "Used" : "Expired"} />
                ),
              "#Action": (token) =>
                token.used_ms ? undefined : (
                  <RevokeButton id={token.token_id} of={token.name} kind="join" />
                ),
            }}
          />
        )}
      </Loaded>
    </Card>
  );
}

export function AccessPage() {
  const [filter, setFilter] = useParam("q");
  const me = useQuery("GET /v1/whoami", {}, SLOW);
  const access = useQuery("GET /v1/roles", { consistency: "local" }, SLOW);
  const facts = me.data && {
    "You are": me.data.principal,
    Roles: me.data.roles.join(", ") || "None",
    Groups: me.data.groups.join(", "),
    Credential: me.data.token
      ? `Session, for another ${span((me.data.token.expires_ms ?? 0) - Date.now())}`
      : "Certificate",
  };
  const none = <Empty icon="search" title="Nothing matches" />;
  return (
    <Page title="Access" query={me}>
      <div class="row wrap">
        <Properties class="facts" of={facts ?? {}} />
        <div class="push">
          <Input label="Principal, role or token" value={filter} onInput={setFilter} />
        </div>
      </div>
      <ApiTokens filter={filter} own={me.data?.token?.token_id} />
      <div class="halves">
        <Card
          title="Bindings"
          note="Who has which role"
          footer={<Command text="meshctl roles list" />}
        >
          <Loaded query={access} what="bindings">
            {({ bindings }) => (
              <Table
                label="Bindings"
                rows={bindings.filter((each) => matches(filter, each.principal, each.role_id))}
                id={(each) => JSON.stringify(each)}
                pageSize={10}
                empty={none}
                columns={{
                  Principal: (each) => <span class="medium">{each.principal}</span>,
                  Role: (each) => each.role_id,
                  Tenant: (each) => each.tenant || undefined,
                }}
              />
            )}
          </Loaded>
        </Card>
        <JoinTokens filter={filter} />
      </div>
      <Card title="Roles" note="Whatever is not granted is denied">
        <Loaded query={access} what="roles">
          {({ roles }) => (
            <Table
              label="Roles"
              rows={roles.filter((role) => matches(filter, role.role_id))}
              id={(role) => role.role_id ?? ""}
              pageSize={25}
              empty={none}
              columns={{
                Role: (role) => (
                  <span class="row medium">
                    {role.role_id}
                    {role.built_in && <span class="tag">Built in</span>}
                  </span>
                ),
                Description: (role) => <span class="secondary long">{role.description}</span>,
                Grants: (role) => (
                  <span class="long">
                    {role.grants?.map(({ verbs, resources }, i) => (
                      <div key={i}>
                        <code>{verbs?.join(", ")}</code> <span class="muted">on</span>{" "}
                        <code class="secondary">{resources?.join(", ")}</code>
                      </div>
                    ))}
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
