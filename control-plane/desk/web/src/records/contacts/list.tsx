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
import { ONCE, Problem } from "ui/query";
import { navigate } from "ui/router";
import {
  me,
  onUserChange,
  request,
  type Schemas,
  supervisesAll,
  useQuery,
} from "../../platform/api";
import { Entries } from "../../platform/entries";
import { Check, Choice, Field, FormDialog, type Values } from "../../platform/form";
import { languageName, moment } from "../../platform/format";
import { LANGUAGE_CODES, t } from "../../platform/language";
import { ListTable, usePages } from "../../platform/list";
import { Page } from "../../platform/page";
import { NumberLink } from "../tickets/number-link";
import { ContactLink, ContactTabs } from "./duplicates";
import { ContactImport } from "./import";

type Contact = Schemas["ContactView"];

const EVERYBODY = { query: "", tag: "", company: "" };
/** It is personal data, so it stays out of the address. */
const search = new Store(EVERYBODY);
onUserChange(() => search.set(EVERYBODY));

interface EditProps {
  member?: Schemas["Member"];
  isMinor?: boolean;
  onSaved: (id: string) => void;
}

export function ContactDialog({ member, isMinor, onSaved }: EditProps) {
  const profile = member?.profile;
  const language = profile?.language ?? "";
  const languages = new Set(["", language, ...LANGUAGE_CODES]);
  const save = async ({ text, list, has, data }: Values) => {
    const names = data.getAll("field").map((name) => `${name}`.trim());
    const values = data.getAll("value");
    const repeated = names.find((name, index) => names.indexOf(name) < index);
    if (repeated) throw new Problem(400, t("Two fields are named {0}.", repeated));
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
        fields: Object.fromEntries(names.map((name, index) => [name, `${values[index]}`])),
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
  return (
    <FormDialog
      title={member ? t("Edit the contact") : t("New contact")}
      submit={t("Save")}
      onSubmit={save}
    >
      <div class="halves">
        <Field label={t("Name|person")} name="name" value={profile?.name} />
        <Field label={t("Company")} name="company" value={profile?.company} />
        <Field
          label={t("Phone")}
          name="phones"
          value={profile?.phones.join(", ")}
          hint={t("Separate several with commas.")}
        />
        <Field label={t("E-mail")} name="emails" value={profile?.emails.join(", ")} />
        <Choice
          label={t("Language")}
          name="language"
          value={language}
          options={[...languages].map((code) => [code, languageName(code) || "–"])}
        />
        <Field
          label={t("Time zone")}
          name="time_zone"
          value={profile?.time_zone}
          options={Intl.supportedValuesOf("timeZone")}
        />
      </div>
      <Field label={t("Tags")} name="tags" value={profile?.tags.join(", ")} />
      <Entries
        label={t("Other fields")}
        add={t("Add a field")}
        initial={Object.entries(profile?.fields ?? {})}
      >
        {(field) => (
          <>
            <input
              class="input"
              dir="auto"
              name="field"
              aria-label={t("Field")}
              placeholder={t("Field")}
              defaultValue={field?.[0]}
              required
            />
            <textarea
              class="input"
              dir="auto"
              rows={Math.min(field?.[1].split("\n").length ?? 1, 5)}
              name="value"
              aria-label={t("Value")}
              placeholder={t("Value")}
              defaultValue={field?.[1]}
            />
          </>
        )}
      </Entries>
      <div class="halves">
        <Check label="VIP" name="is_vip" checked={profile?.is_vip} />
        <Check label={t("Minor")} name="is_minor" checked={isMinor} />
      </div>
    </FormDialog>
  );
}

export const contactColumns = (): Columns<Contact> => ({
  [t("Name|person")]: (contact) => <ContactLink contact={contact} />,
  [t("Phone")]: ({ profile, formatted_phones }) =>
    profile.phones[0] && <NumberLink number={profile.phones[0]} formatted={formatted_phones[0]} />,
  [t("E-mail")]: ({ profile }) => profile.emails[0],
});

/** Searches once the typing has paused. */
export function useSearch(text: string) {
  const query = useSettled(text.trim());
  return useQuery("POST /v1/contact-searches", query ? {} : null, ONCE, { query });
}

const filterBy = (field: "tag" | "company") => (text: string) =>
  search.set({ ...search.value, [field]: text });

const FilterButton = ({ field, text }: { field: "tag" | "company"; text: string }) => (
  <button type="button" class="chip" onClick={() => filterBy(field)(text)}>
    <bdi>{text}</bdi>
  </button>
);

export function ContactsPage() {
  const typed = useStore(search);
  const body = {
    query: useSettled(typed.query.trim()),
    tag: useSettled(typed.tag.trim()),
    company: useSettled(typed.company.trim()),
  };
  const query = body.query || body.tag || body.company;
  const found = usePages("POST /v1/contact-searches", query ? {} : null, ONCE, body);
  const all = usePages("GET /v1/contacts", query ? null : {});
  const columns: Columns<Contact> = {
    ...contactColumns(),
    [t("Company")]: ({ profile: { company } }) =>
      company && <FilterButton field="company" text={company} />,
    [t("Language")]: ({ profile }) => languageName(profile.language),
    [t("Tags")]: ({ profile }) => (
      <span class="row">
        {profile.is_vip && "VIP"}
        {profile.tags.map((tag) => (
          <FilterButton key={tag} field="tag" text={tag} />
        ))}
      </span>
    ),
    [t("Last active")]: (contact) => moment(contact.active_at),
  };
  const tools: Children = (
    <div class="row push">
      {supervisesAll() && (
        <Button icon="save" onClick={() => dialog.set(<ContactImport />)}>
          {t("Import")}
        </Button>
      )}
      {!me.value?.user?.is_confined && (
        <Button
          kind="primary"
          icon="plus"
          onClick={() =>
            dialog.set(<ContactDialog onSaved={(id) => navigate(url`/contacts/${id}`)} />)
          }
        >
          {t("New contact")}
        </Button>
      )}
    </div>
  );
  const empty = (
    <Empty
      icon={query ? "search" : "user"}
      title={query ? t("Nothing was found.") : t("There are no contacts yet")}
    >
      <p>
        {body.tag || body.company
          ? t("A filter needs a whole tag, or whole words of a company.")
          : query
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
        class="contact-list"
        title={query ? t("Search results") : t("Recently active")}
        tools={
          <>
            {(typed.tag || typed.company) && (
              <Button kind="quiet" onClick={() => search.set({ ...EVERYBODY, query: typed.query })}>
                {t("Remove the filters")}
              </Button>
            )}
            <Input
              label={t("Name, number or e-mail address")}
              value={typed.query}
              onInput={(query) => search.set({ ...typed, query })}
            />
            <Input label={t("Company")} value={typed.company} onInput={filterBy("company")} />
            <Input label={t("Tag")} value={typed.tag} onInput={filterBy("tag")} />
          </>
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
