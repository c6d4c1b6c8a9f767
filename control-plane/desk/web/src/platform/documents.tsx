// What administrators write in TOML.
import { useState } from "preact/hooks";
import {
  Button,
  Card,
  type Columns,
  Command,
  Dialog,
  dialog,
  Empty,
  type IconName,
  Status,
  Table,
} from "ui";
import { ONCE } from "ui/query";
import { request, type Schemas, useQuery } from "./api";
import { DangerButton, Editor, Field, Form, FormDialog, type Values } from "./form";
import { t } from "./language";
import { Loaded } from "./page";

type Kind = Schemas["DocumentKind"];

function CheckDialog({ id }: { id: string }) {
  const [to, setTo] = useState<string>();
  const query = useQuery("POST /v1/channels/{id}/check", { id }, ONCE, { to });
  return (
    <Dialog title={id}>
      <div class="padded stack articles">
        <Loaded query={query}>
          {({ results, instructions }) => (
            <>
              {results.map(({ subject, is_ok, is_warning, message }) => (
                <p key={subject}>
                  <Status
                    tone={is_warning ? "warn" : is_ok ? "ok" : "danger"}
                    word={`${is_warning ? t("Warning") : is_ok ? t("OK") : t("Failure")}, ${subject}:`}
                  />{" "}
                  {message}
                </p>
              ))}
              {instructions.map((line) => (
                <Command key={line} text={line} />
              ))}
            </>
          )}
        </Loaded>
      </div>
      <Form
        submit={t("Send a test message")}
        onSubmit={async ({ text }) => (text("to") === to ? query.refresh() : setTo(text("to")))}
      >
        <Field label={t("Number, address or user id")} name="to" required />
      </Form>
    </Dialog>
  );
}

function DocumentDialog(props: { kind: Kind; name: string; text: string; version?: number }) {
  const { kind, version = 0 } = props;
  const save = async ({ text }: Values) => {
    const name = version ? props.name : text("name");
    await request(
      "PUT /v1/documents/{kind}/{name}",
      { kind, name },
      { text: text("text"), secret: text("secret") || null, version },
    );
    if (kind === "channel") dialog.set(<CheckDialog id={name} />);
  };
  return (
    <FormDialog title={props.name} submit={t("Save")} onSubmit={save}>
      <div class="halves">
        {!version && <Field label={t("Name")} name="name" value={props.name} required />}
        {!["flow", "pack", "market"].includes(kind) && (
          <Field
            label={t("Secret")}
            name="secret"
            type="password"
            autocomplete="new-password"
            hint={version ? t("Leave it empty to keep the stored one.") : undefined}
          />
        )}
      </div>
      <Editor text={props.text} />
    </FormDialog>
  );
}

interface DocumentsProps {
  kinds: Kind[];
  title: string;
  icon: IconName;
  /** The title and the text of an empty list. */
  empty: [string, string];
}

export function Documents({ kinds, title, icon, empty }: DocumentsProps) {
  const query = useQuery("GET /v1/documents", {});
  const presets = useQuery("GET /v1/presets", {}, ONCE).data?.items.filter(({ kind }) =>
    kinds.includes(kind),
  );
  const names: Record<string, string> = {
    webhook: t("Webhook"),
    connector: t("Connector"),
    flow: t("Flow"),
    pack: t("Locale packs"),
    market: t("Market packs"),
  };
  const columns: Columns<Schemas["Document"]> = {
    [t("Name")]: ({ name }) => <b>{name}</b>,
    [t("Kind")]: ({ kind, text }) => names[kind] ?? /^kind = ["'](\w+)/m.exec(text)?.[1],
    [t("Details")]: ({ text }) =>
      /^(?:url|address|origins|keywords|on) = (.*)/m.exec(text)?.[1]?.replace(/["'[\]]/g, "") ||
      undefined,
    [`#${t("Version")}`]: ({ version }) => version,
    [`#${t("Action")}`]: (document) => {
      const name = { kind: document.kind as Kind, name: document.name };
      const remove = () => request("DELETE /v1/documents/{kind}/{name}", name);
      return (
        <span class="row end">
          {name.kind === "channel" && (
            <Button onClick={() => dialog.set(<CheckDialog id={name.name} />)}>{t("Check")}</Button>
          )}
          <Button onClick={() => dialog.set(<DocumentDialog {...document} {...name} />)}>
            {t("Edit")}
          </Button>
          <DangerButton
            title={t("Delete")}
            warning={t("{0} stops working at once.", name.name)}
            run={remove}
          />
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
      {preset.name}
    </Button>
  ));
  return (
    <Card title={title} tools={add}>
      <Loaded query={query}>
        {({ items }) => (
          <Table
            label={title}
            rows={items.filter(({ kind }) => kinds.includes(kind as Kind))}
            id={({ kind, name }) => kind + name}
            columns={columns}
            empty={
              <Empty icon={icon} title={empty[0]}>
                <p>{empty[1]}</p>
              </Empty>
            }
          />
        )}
      </Loaded>
    </Card>
  );
}

export function SettingsEditor({ name, title }: { name: string; title: string }) {
  const query = useQuery("GET /v1/documents", {}, ONCE);
  const isOwn = (document: { kind: string; name: string }) =>
    document.kind === "settings" && document.name === name;
  const preset = useQuery("GET /v1/presets", {}, ONCE).data?.items.find(isOwn);
  const stored = query.data?.items.find(isOwn);
  const save = async ({ text }: Values) => {
    await request(
      "PUT /v1/documents/{kind}/{name}",
      { kind: "settings", name },
      { text: text("text"), version: stored?.version ?? 0 },
    );
    query.refresh();
  };
  return (
    <Card title={title}>
      <Loaded query={query}>
        {() =>
          preset && (
            <Form submit={t("Save")} confirms onSubmit={save}>
              <Editor text={stored?.text ?? preset.text} />
            </Form>
          )
        }
      </Loaded>
    </Card>
  );
}
