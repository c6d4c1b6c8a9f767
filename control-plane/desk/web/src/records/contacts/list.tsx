import {
  Button,
  Card,
  type Children,
  type Columns,
  dialog,
  Empty,
  Input,
  Store,
  url,
  useSettled,
  useStore,
} from "ui";
import { ONCE } from "ui/query";
import { navigate } from "ui/router";
import { can, onUserChange, request, type Schemas, useQuery } from "../../platform/api";
import { Check, Field, FormDialog, type Values } from "../../platform/form";
import { languageName, moment } from "../../platform/format";
import { t } from "../../platform/language";
import { ListTable, usePages } from "../../platform/list";
import { Page } from "../../platform/page";
import { NumberLink } from "../tickets/number-link";
import { ContactLink, ContactTabs } from "./duplicates";
import { ContactImport } from "./import";

type Contact = Schemas["ContactView"];

/** It may be a telephone number, so it stays out of the address. */
const search = new Store("");
onUserChange(() => search.set(""));

interface EditProps {
  member?: Schemas["Member"];
  isMinor?: boolean;
  onSaved: (id: string) => void;
}

export function ContactDialog({ member, isMinor, onSaved }: EditProps) {
  const profile = member?.profile;
  const save = async ({ text, list, has }: Values) => {
    const pairs = text("fields")
      .split("\n")
      .filter((line) => line.trim());
    const known = Object.keys(profile?.fields ?? {});
    const split = (line: string) => {
      const name =
        known.find((name) => line.startsWith(`${name}: `)) ?? line.split(/[:：]/)[0] ?? "";
      return [name, line.slice(name.length + 1)];
    };
    const body = {
      profile: {
        name: text("name"),
        company: text("company"),
        phones: list("phones"),
        emails: list("emails"),
        language: text("language"),
        time_zone: text("time_zone"),
        tags: list("tags"),
        is_vip: has("is_vip"),
        fields: Object.fromEntries(pairs.map(split)),
      },
      is_minor: has("is_minor"),
      version: member?.version,
    };
    onSaved(
      (
        await (member
          ? request("PUT /v1/contacts/{id}", { id: member.id }, body)
          : request("POST /v1/contacts", {}, body))
      ).id,
    );
  };
  const fields = Object.entries(profile?.fields ?? {}).map(([name, value]) => `${name}: ${value}`);
  return (
    <FormDialog
      title={member ? t("Edit the contact") : t("New contact")}
      submit={t("Save")}
      onSubmit={save}
    >
      <div class="halves">
        <Field label={t("Name")} name="name" value={profile?.name} />
        <Field label={t("Company")} name="company" value={profile?.company} />
        <Field
          label={t("Phone")}
          name="phones"
          value={profile?.phones.join(", ")}
          hint={t("Separate several with commas.")}
        />
        <Field label={t("E-mail")} name="emails" value={profile?.emails.join(", ")} />
        <Field
          label={t("Language")}
          name="language"
          value={profile?.language}
          hint="en, zh, es-MX"
        />
        <Field
          label={t("Time zone")}
          name="time_zone"
          value={profile?.time_zone}
          options={Intl.supportedValuesOf("timeZone")}
        />
      </div>
      <Field label={t("Tags")} name="tags" value={profile?.tags.join(", ")} />
      <label class="field">
        <span>{t("Other fields, one on each line, as name: value")}</span>
        <textarea class="input" name="fields" rows={2} defaultValue={fields.join("\n")} />
      </label>
      <div class="halves">
        <Check label="VIP" name="is_vip" checked={profile?.is_vip} />
        <Check label={t("Minor")} name="is_minor" checked={isMinor} />
      </div>
    </FormDialog>
  );
}

export const contactColumns = (): Columns<Contact> => ({
  [t("Name")]: (contact) => <ContactLink contact={contact} />,
  [t("Phone")]: ({ profile }) => profile.phones[0] && <NumberLink number={profile.phones[0]} />,
  [t("E-mail")]: ({ profile }) => profile.emails[0],
});

/** Searches once the typing has paused. */
export function useSearch(text: string) {
  const query = useSettled(text.trim());
  return {
    query,
    found: useQuery("POST /v1/contact-searches", query ? {} : null, ONCE, { query }),
  };
}

export function ContactsPage() {
  const text = useStore(search);
  const { query, found } = useSearch(text);
  const all = usePages("GET /v1/contacts", query ? null : {});
  const columns: Columns<Contact> = {
    ...contactColumns(),
    [t("Company")]: ({ profile }) => <bdi>{profile.company}</bdi>,
    [t("Language")]: ({ profile }) => languageName(profile.language),
    [t("Tags")]: ({ profile }) =>
      [profile.is_vip && "VIP", ...profile.tags].filter(Boolean).join(", "),
    [t("Last active")]: (contact) => moment(contact.active_at),
  };
  const tools: Children = (
    <div class="row push">
      {can("supervise") && (
        <Button icon="save" onClick={() => dialog.set(<ContactImport />)}>
          {t("Import")}
        </Button>
      )}
      <Button
        kind="primary"
        icon="plus"
        onClick={() =>
          dialog.set(<ContactDialog onSaved={(id) => navigate(url`/contacts/${id}`)} />)
        }
      >
        {t("New contact")}
      </Button>
    </div>
  );
  const empty = (
    <Empty
      icon={query ? "search" : "user"}
      title={query ? t("Nothing was found.") : t("There are no contacts yet")}
    >
      <p>
        {query
          ? t(
              "Search for the beginning of a name, an e-mail address, or the last digits of a number.",
            )
          : t("Each caller becomes a contact. You can also import them.")}
      </p>
    </Empty>
  );
  return (
    <Page
      title={t("Contacts")}
      tools={
        <>
          <ContactTabs />
          {tools}
        </>
      }
    >
      <Card
        title={query ? t("Search results") : t("Recently active")}
        tools={
          <Input
            label={t("Name, number or e-mail address")}
            value={text}
            onInput={(value) => search.set(value)}
          />
        }
      >
        <ListTable
          query={query ? found : all}
          label={t("Contacts")}
          columns={columns}
          empty={empty}
        />
      </Card>
    </Page>
  );
}
