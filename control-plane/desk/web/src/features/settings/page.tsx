import type { ComponentType } from "preact";
import { Button, Card, type Columns, dialog, Empty, Status, Table } from "ui";
import { ONCE, useAction } from "ui/query";
import { showSecret, Users } from "../../platform/access/users";
import { request, type Schemas, type Scope, useQuery, useUserNames } from "../../platform/api";
import { Documents, SettingsEditor } from "../../platform/documents";
import { Check, DangerButton, Field, FormDialog, type Values } from "../../platform/form";
import { moment } from "../../platform/format";
import { t } from "../../platform/language";
import { ListTable } from "../../platform/list";
import { Failure, Page, Tabs } from "../../platform/page";
import { TestCallLink } from "../../records/tickets/test-link";

const SCOPES: Scope[] = [
  "contacts",
  "edit_contacts",
  "notes",
  "conversations",
  "cases",
  "recordings",
  "supervise",
  "privacy",
  "minors",
  "admin",
];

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
  const nameOf = useUserNames();
  const columns: Columns<Schemas["Token"]> = {
    [t("Name")]: ({ name }) => <b>{name}</b>,
    [t("Scopes")]: ({ scopes }) => scopes.join(", "),
    [t("Created by")]: ({ created_by }) => (created_by ? nameOf(created_by) : undefined),
    [t("Last used")]: ({ used_at }) => (used_at ? moment(used_at) : undefined),
    [t("Expires")]: (token) => moment(token.expires_at),
    [`#${t("Action")}`]: ({ name }) => (
      <DangerButton
        title={t("Revoke")}
        warning={t("{0} stops working at once.", name)}
        run={() => request("DELETE /v1/tokens/{id}", { id: name })}
      />
    ),
  };
  const add = (
    <Button kind="primary" icon="plus" onClick={() => dialog.set(<TokenDialog />)}>
      {t("New token")}
    </Button>
  );
  return (
    <Card title={t("API tokens")} tools={add} footer={<a href="/v1/openapi.json">OpenAPI</a>}>
      <ListTable
        query={query}
        label={t("API tokens")}
        id={({ name }) => name}
        columns={columns}
        empty={<Empty icon="lock" title={t("There are no tokens")} />}
      />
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
        {["webhook", "connector_action", "login_mail", "register_channel"].includes(kind) && (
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
          <>
            <TestCallLink />
            <Button icon="undo" onClick={query.refresh}>
              {t("Check again")}
            </Button>
          </>
        }
      >
        <ListTable
          query={query}
          label={t("Health")}
          id={({ subject, message }) => subject + message}
          columns={columns}
        />
      </Card>
      {jobs.length > 0 && (
        <Card title={t("Failed jobs")}>
          <Failure error={action.error} />
          <Table label={t("Failed jobs")} rows={jobs} columns={jobColumns} />
        </Card>
      )}
    </>
  );
}

const SECTIONS: Record<string, ComponentType> = {
  channels: () => (
    <Documents
      kinds={["channel"]}
      title={t("Channels")}
      icon="chat"
      empty={[t("There are no channels"), t("Begin with chat, which needs no account anywhere.")]}
    />
  ),
  flows: () => (
    <Documents
      kinds={["flow"]}
      title={t("Flows")}
      icon="route"
      empty={[
        t("There are no flows"),
        t("A flow asks questions, calls your systems and opens cases."),
      ]}
    />
  ),
  integrations: () => (
    <Documents
      kinds={["connector", "webhook"]}
      title={t("Connectors and webhooks")}
      icon="nodes"
      empty={[
        t("No system is connected"),
        t(
          "A connector shows data of a CRM or ERP beside each call. A webhook sends events to your server.",
        ),
      ]}
    />
  ),
  packs: () => (
    <div class="stack packs">
      <Documents
        kinds={["pack"]}
        title={t("Locale packs")}
        icon="globe"
        empty={[
          t("The built-in packs apply"),
          t("Save one to change its vocabulary, triggers and phrases."),
        ]}
      />
      <Documents
        kinds={["market"]}
        title={t("Market packs")}
        icon="shield"
        empty={[
          t("No market pack applies"),
          t(
            "A market pack sets a country's recording notice and retention. It needs legal review.",
          ),
        ]}
      />
    </div>
  ),
  quality: () => <SettingsEditor name="quality" title={t("Scorecard")} />,
  bot: () => <SettingsEditor name="bot" title={t("Words and thresholds of the bot")} />,
  cases: () => <SettingsEditor name="cases" title={t("Types and deadlines of cases")} />,
  workspace: () => <SettingsEditor name="workspace" title={t("Outcomes, survey and retention")} />,
  security: () => <SettingsEditor name="security" title={t("Logins and limits of users")} />,
  tokens: Tokens,
  health: Health,
};

export function SettingsPage({ id }: { id: string }) {
  const Section = (Object.hasOwn(SECTIONS, id) && SECTIONS[id]) || Users;
  const tabs = {
    "/settings": t("Users"),
    "/settings/channels": t("Channels"),
    "/settings/flows": t("Flows"),
    "/settings/bot": t("Bot"),
    "/settings/packs": t("Packs"),
    "/settings/quality": t("Scorecard"),
    "/settings/cases": t("Cases"),
    "/settings/integrations": t("Integrations"),
    "/settings/workspace": t("Workspace"),
    "/settings/security": t("Security"),
    "/settings/tokens": t("API tokens"),
    "/settings/health": t("Health"),
  };
  return (
    <Page title={t("Settings")} tools={<Tabs path={location.pathname} tabs={tabs} />}>
      <Section />
    </Page>
  );
}
