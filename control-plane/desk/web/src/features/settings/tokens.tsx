import { Button, Card, type Columns, dialog, Empty } from "ui";
import { showSecret } from "../../platform/access/users";
import { request, type Schemas, type Scope, useQuery, useUserNames } from "../../platform/api";
import { DangerButton, Field, FormDialog, type Values } from "../../platform/form";
import { moment } from "../../platform/format";
import { ListTable } from "../../platform/list";
import { displayName } from "../../platform/names";
import { checkUnused, NameInput, newId, storeName } from "./editor/naming";
import { type Message, t } from "./language";

const SCOPE_NAMES: Record<Scope, Message> = {
  phone: "Phone",
  contacts: "Read contacts",
  edit_contacts: "Change contacts",
  notes: "Notes",
  conversations: "Conversations",
  cases: "Cases",
  recordings: "Recordings",
  supervise: "Supervise",
  privacy: "Privacy",
  minors: "Minors",
  admin: "Administer",
};
const SCOPES = (Object.keys(SCOPE_NAMES) as Scope[]).filter((scope) => scope !== "phone");

function TokenDialog({ ids }: { ids: string[] }) {
  const create = async ({ text, has }: Values) => {
    const name = text("name").trim();
    checkUnused("token", name, ids);
    const id = newId("token", name, ids);
    // The secret is shown only once, so nothing may fail after it is made.
    await storeName("token", id, name);
    const { secret } = await request(
      "POST /v1/tokens",
      {},
      { name: id, days: Number(text("days")), scopes: SCOPES.filter(has) },
    );
    showSecret(t("API token"), t("Copy it now. It is not shown again."), secret);
  };
  return (
    <FormDialog title={t("New token")} submit={t("Create")} onSubmit={create}>
      <div class="halves">
        <NameInput />
        <Field label={t("Lifetime in days")} name="days" type="number" value="365" required />
      </div>
      <fieldset class="row wrap">
        <legend>{t("Scopes")}</legend>
        {SCOPES.map((scope) => (
          <label key={scope} class="row check">
            <input type="checkbox" name={scope} />
            {t(SCOPE_NAMES[scope])} <code class="muted">{scope}</code>
          </label>
        ))}
      </fieldset>
    </FormDialog>
  );
}

export function Tokens() {
  const query = useQuery("GET /v1/tokens", {});
  const nameOf = useUserNames();
  const columns: Columns<Schemas["Token"]> = {
    [t("Name")]: ({ name }) => <b>{displayName("token", name)}</b>,
    [t("Scopes")]: ({ scopes }) => scopes.map((scope) => t(SCOPE_NAMES[scope])).join(", "),
    [t("Created by")]: ({ created_by }) => (created_by ? nameOf(created_by) : undefined),
    [t("Last used")]: ({ used_at }) => (used_at ? moment(used_at) : undefined),
    [t("Expires")]: (token) => moment(token.expires_at),
    [`#${t("Action")}`]: ({ name }) => (
      <DangerButton
        title={t("Revoke")}
        warning={t("{0} stops working at once.", displayName("token", name))}
        run={() => request("DELETE /v1/tokens/{id}", { id: name })}
      />
    ),
  };
  const add = (
    <Button
      kind="primary"
      icon="plus"
      onClick={() =>
        dialog.set(<TokenDialog ids={query.data?.items.map(({ name }) => name) ?? []} />)
      }
    >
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
