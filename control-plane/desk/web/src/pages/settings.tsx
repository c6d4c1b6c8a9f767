import type { ComponentType } from "preact";
import { useState } from "preact/hooks";
import { Button, Callout, Card, type Columns, Empty, Status, Table } from "ui";
import { ONCE, useAction } from "ui/query";
import { request, type Schemas, type Scope, useQuery } from "../api";
import { moment } from "../format";
import { t } from "../language";
import {
  Check,
  dialog,
  Failure,
  Field,
  Form,
  FormDialog,
  Loaded,
  openConfirmation,
  Page,
  Tabs,
  type Values,
} from "../page";
import { showSecret, Users } from "./users";

type Kind = Schemas["DocumentKind"];
const SCOPES: Scope[] = [
  "contacts",
  "edit_contacts",
  "notes",
  "recordings",
  "supervise",
  "privacy",
  "minors",
  "admin",
];

const Editor = ({ text }: { text: string }) => (
  <textarea
    class="input editor mono"
    name="text"
    aria-label="TOML"
    rows={24}
    spellcheck={false}
    wrap="off"
    defaultValue={text}
  />
);

function DocumentDialog(props: { kind: Kind; name: string; text: string; version?: number }) {
  const { kind, version = 0 } = props;
  const save = ({ text }: Values) =>
    request(
      "PUT /v1/documents/{kind}/{name}",
      { kind, name: version ? props.name : text("name") },
      { text: text("text"), secret: text("secret") || null, version },
    );
  return (
    <FormDialog title={props.name} submit={t("Save")} onSubmit={save}>
      <div class="halves">
        {!version && <Field label={t("Name")} name="name" value={props.name} required />}
        <Field
          label={t("Secret")}
          name="secret"
          type="password"
          autocomplete="new-password"
          hint={version ? t("Leave it empty to keep the stored one.") : undefined}
        />
      </div>
      <Editor text={props.text} />
    </FormDialog>
  );
}

function Integrations() {
  const query = useQuery("GET /v1/documents", {});
  const presets = useQuery("GET /v1/presets", {}, ONCE).data?.items.filter(
    ({ kind }) => kind !== "settings",
  );
  const columns: Columns<Schemas["Document"]> = {
    [t("Name")]: ({ name }) => <b>{name}</b>,
    [t("Kind")]: ({ kind }) => (kind === "webhook" ? t("Webhook") : t("Connector")),
    URL: ({ text }) => /^url = "(.*)"/m.exec(text)?.[1],
    [`#${t("Version")}`]: ({ version }) => version,
    [`#${t("Action")}`]: (document) => {
      const name = { kind: document.kind as Kind, name: document.name };
      const remove = () => request("DELETE /v1/documents/{kind}/{name}", name);
      return (
        <span class="row end">
          <Button onClick={() => dialog.set(<DocumentDialog {...document} {...name} />)}>
            {t("Edit")}
          </Button>
          <Button
            kind="danger"
            onClick={() =>
              openConfirmation(t("Delete"), t("{0} stops working at once.", name.name), remove)
            }
          >
            {t("Delete")}
          </Button>
        </span>
      );
    },
  };
  const add = presets?.map((preset) => (
    <Button
      key={preset.name}
      icon="plus"
      onClick={() => dialog.set(<DocumentDialog {...preset} />)}
    >
      {preset.name.replace(/^./, (first) => first.toUpperCase())}
    </Button>
  ));
  const empty = (
    <Empty icon="nodes" title={t("No system is connected")}>
      <p>
        {t(
          "A connector shows data of a CRM or ERP beside each call. A webhook sends events to your server.",
        )}
      </p>
    </Empty>
  );
  return (
    <Card title={t("Connectors and webhooks")} tools={add}>
      <Loaded query={query}>
        {({ items }) => (
          <Table
            label={t("Integrations")}
            rows={items.filter(({ kind }) => kind !== "settings")}
            id={({ kind, name }) => kind + name}
            columns={columns}
            empty={empty}
          />
        )}
      </Loaded>
    </Card>
  );
}

function WorkspaceSettings() {
  const query = useQuery("GET /v1/documents", {}, ONCE);
  const preset = useQuery("GET /v1/presets", {}, ONCE).data?.items.find(
    ({ kind }) => kind === "settings",
  );
  const [isSaved, setSaved] = useState(false);
  const stored = query.data?.items.find(({ kind }) => kind === "settings");
  const save = async ({ text }: Values) => {
    setSaved(false);
    await request(
      "PUT /v1/documents/{kind}/{name}",
      { kind: "settings", name: "workspace" },
      { text: text("text"), version: stored?.version ?? 0 },
    );
    query.refresh();
    setSaved(true);
  };
  return (
    <Card title={t("Outcomes, survey and retention")}>
      <Loaded query={query}>
        {() =>
          preset && (
            <Form submit={t("Save")} onSubmit={save}>
              <Editor text={stored?.text ?? preset.text} />
              {isSaved && (
                <Callout tone="ok" icon="check">
                  {t("Saved.")}
                </Callout>
              )}
            </Form>
          )
        }
      </Loaded>
    </Card>
  );
}

function TokenDialog() {
  const create = async ({ text, has }: Values) => {
    const { secret } = await request(
      "POST /v1/tokens",
      {},
      { name: text("name"), days: Number(text("days")), scopes: SCOPES.filter(has) },
    );
    showSecret(t("API token"), t("Copy it now. It is not shown again."), secret);
  };
  return (
    <FormDialog title={t("New token")} submit={t("Create")} onSubmit={create}>
      <div class="halves">
        <Field label={t("Name")} name="name" required />
        <Field label={t("Lifetime in days")} name="days" type="number" value="365" required />
      </div>
      <fieldset class="row wrap">
        <legend>{t("Scopes")}</legend>
        {SCOPES.map((scope) => (
          <Check key={scope} label={scope} name={scope} />
        ))}
      </fieldset>
    </FormDialog>
  );
}

function Tokens() {
  const query = useQuery("GET /v1/tokens", {});
  const columns: Columns<Schemas["Token"]> = {
    [t("Name")]: ({ name }) => <b>{name}</b>,
    [t("Scopes")]: ({ scopes }) => scopes.join(", "),
    [t("Expires")]: (token) => moment(token.expires_at),
    [`#${t("Action")}`]: ({ name }) => (
      <Button
        kind="danger"
        onClick={() =>
          openConfirmation(t("Revoke"), t("{0} stops working at once.", name), () =>
            request("DELETE /v1/tokens/{id}", { id: name }),
          )
        }
      >
        {t("Revoke")}
      </Button>
    ),
  };
  const add = (
    <Button kind="primary" icon="plus" onClick={() => dialog.set(<TokenDialog />)}>
      {t("New token")}
    </Button>
  );
  return (
    <Card title={t("API tokens")} tools={add} footer={<a href="/v1/openapi.json">OpenAPI</a>}>
      <Loaded query={query}>
        {({ items }) => (
          <Table
            label={t("API tokens")}
            rows={items}
            id={({ name }) => name}
            columns={columns}
            empty={<Empty icon="lock" title={t("There are no tokens")} />}
          />
        )}
      </Loaded>
    </Card>
  );
}

function Health() {
  const query = useQuery("GET /v1/health", {}, ONCE);
  const jobs = useQuery("GET /v1/jobs", {}).data?.items ?? [];
  const action = useAction();
  const levels = {
    ok: <Status tone="ok" word={t("OK")} />,
    warning: <Status tone="warn" word={t("Warning")} />,
    failure: <Status tone="danger" word={t("Failure")} />,
  };
  const columns: Columns<Schemas["Finding"]> = {
    [t("Subject")]: ({ subject }) => <b>{subject}</b>,
    [t("Status")]: ({ level }) => levels[level],
    [t("Details")]: ({ message }) => <p class="long">{message}</p>,
    [t("What to do")]: ({ fix }) => (fix ? <p class="long">{fix}</p> : undefined),
  };
  const jobColumns: Columns<Schemas["FailedJob"]> = {
    [t("Kind")]: ({ kind }) => <code>{kind}</code>,
    [t("Problem")]: ({ error }) => <p class="long">{error}</p>,
    [`#${t("Attempts")}`]: ({ attempt }) => attempt,
    [t("Next attempt")]: ({ run_at }) => (run_at ? moment(run_at) : undefined),
    [`#${t("Action")}`]: ({ id, kind }) => (
      <span class="row end">
        <Button onClick={() => action.run(() => request("POST /v1/jobs/{id}/retry", { id }))}>
          {t("Try again")}
        </Button>
        {["webhook", "connector_action"].includes(kind) && (
          <Button
            kind="danger"
            onClick={() => action.run(() => request("DELETE /v1/jobs/{id}", { id }))}
          >
            {t("Delete")}
          </Button>
        )}
      </span>
    ),
  };
  return (
    <>
      <Card
        title={t("Health")}
        tools={
          <Button icon="undo" onClick={query.refresh}>
            {t("Check again")}
          </Button>
        }
      >
        <Loaded query={query}>
          {({ items }) => (
            <Table
              label={t("Health")}
              rows={items}
              id={({ subject, message }) => subject + message}
              columns={columns}
            />
          )}
        </Loaded>
      </Card>
      {jobs.length > 0 && (
        <Card title={t("Failed jobs")}>
          <Failure error={action.error} />
          <Table label={t("Failed jobs")} rows={jobs} id={({ id }) => id} columns={jobColumns} />
        </Card>
      )}
    </>
  );
}

export function SettingsPage({ id }: { id: string }) {
  const sections: Record<string, ComponentType> = {
    integrations: Integrations,
    workspace: WorkspaceSettings,
    tokens: Tokens,
    health: Health,
  };
  const Section = (Object.hasOwn(sections, id) && sections[id]) || Users;
  const tabs = {
    "/settings": t("Users"),
    "/settings/integrations": t("Integrations"),
    "/settings/workspace": t("Workspace"),
    "/settings/tokens": t("API tokens"),
    "/settings/health": t("Health"),
  };
  return (
    <Page title={t("Settings")} tools={<Tabs path={location.pathname} tabs={tabs} />}>
      <Section />
    </Page>
  );
}
