import { useState } from "preact/hooks";
import { Button, Card, closeDialog, Dialog, dialog, Input, Table, url } from "ui";
import { ONCE, useAction } from "ui/query";
import { can, request, type Schemas, useQuery } from "../../platform/api";
import { t } from "../../platform/language";
import { DownloadLink, Failure, Loaded, Page } from "../../platform/page";
import {
  DuplicatesPage,
  MergeChoice,
  refreshContacts as refresh,
  UndoButton,
} from "../../records/contacts/duplicates";
import { ContactDialog, contactColumns, useSearch } from "../../records/contacts/list";
import { NumberLink } from "../../records/tickets/number-link";
import { Addresses } from "./addresses";
import { ErasureDialog } from "./erasure";
import { Composer } from "./notes";
import { Summary, Timeline } from "./pane";

type Contact = Schemas["ContactView"];

function Candidates({ into, rows }: { into: string; rows: Contact[] }) {
  const action = useAction();
  const merge = async (id: string) => {
    await request("POST /v1/contacts/{id}/merge", { id }, { into });
    closeDialog();
    refresh();
  };
  const columns = {
    ...contactColumns(),
    [`#${t("Action")}`]: ({ id }: Contact) => (
      <Button onClick={() => action.run(() => merge(id))}>{t("Merge")}</Button>
    ),
  };
  return (
    <>
      <Failure error={action.error} />
      <Table label={t("Contacts")} rows={rows.filter(({ id }) => id !== into)} columns={columns} />
    </>
  );
}

function MergeDialog({ into }: { into: string }) {
  const [text, setText] = useState("");
  const found = useSearch(text);
  return (
    <Dialog title={t("Merge another contact into this one")}>
      <div class="padded stack">
        <Input label={t("Name, number or e-mail address")} value={text} onInput={setText} />
        <Failure error={found.error} />
        {found.data?.items.length === 0 && <p class="muted">{t("Nothing was found.")}</p>}
      </div>
      <Candidates into={into} rows={found.data?.items ?? []} />
    </Dialog>
  );
}

function Identity({ contact }: { contact: Contact }) {
  const suggestions =
    useQuery("GET /v1/contacts/{id}/suggestions", { id: contact.id }, ONCE).data?.items ?? [];
  const edit = (member: Schemas["Member"]) =>
    dialog.set(<ContactDialog member={member} isMinor={contact.is_minor} onSaved={refresh} />);
  const columns = {
    [t("Name|person")]: ({ profile }: Schemas["Member"]) => (
      <bdi>{profile.name || t("Anonymous customer")}</bdi>
    ),
    [t("Phone")]: ({ profile }: Schemas["Member"]) =>
      profile.phones[0] && <NumberLink number={profile.phones[0]} />,
    [t("E-mail")]: ({ profile }: Schemas["Member"]) => profile.emails[0],
    [`#${t("Action")}`]: (member: Schemas["Member"]) => (
      <span class="row end">
        <Button onClick={() => edit(member)}>{t("Edit")}</Button>
        <UndoButton id={member.id} />
      </span>
    ),
  };
  return (
    <>
      {contact.members.length > 1 && (
        <Card title={t("Merged contacts")}>
          <Table label={t("Merged contacts")} rows={contact.members.slice(1)} columns={columns} />
        </Card>
      )}
      {suggestions.length > 0 && (
        <Card title={t("Perhaps the same person")}>
          <Table
            label={t("Perhaps the same person")}
            rows={suggestions}
            id={({ id }) => id}
            columns={{
              ...contactColumns(),
              [t("Action")]: (other) => <MergeChoice contact={contact} other={other} />,
            }}
          />
        </Card>
      )}
    </>
  );
}

function Privacy({ contact }: { contact: Contact }) {
  const { id, legal_hold } = contact;
  const action = useAction();
  return (
    <Card title={t("Privacy")} icon="shield">
      <div class="padded row wrap">
        <DownloadLink href={url`/v1/contacts/${id}/export`}>{t("Export")}</DownloadLink>
        <Button
          icon="lock"
          onClick={() =>
            action.run(() =>
              request("PUT /v1/contacts/{id}/hold", { id }, { legal_hold: !legal_hold }).then(
                refresh,
              ),
            )
          }
        >
          {legal_hold ? t("Lift the legal hold") : t("Place a legal hold")}
        </Button>
        <Button
          kind="danger"
          disabled={legal_hold}
          onClick={() => dialog.set(<ErasureDialog contact={contact} />)}
        >
          {t("Erase")}
        </Button>
        <a class="small medium" href={url`/privacy/audit?subject=${id}`}>
          {t("Audit log")}
        </a>
      </div>
      <Failure error={action.error} />
    </Card>
  );
}

export const ContactPage = ({ id }: { id: string }) =>
  id === "duplicates" ? <DuplicatesPage /> : <ContactDetails id={id} />;

function ContactDetails({ id }: { id: string }) {
  const query = useQuery("GET /v1/contacts/{id}", { id }, ONCE);
  const own = query.data?.members[0];
  const tools = own && can("edit_contacts") && (
    <div class="row push">
      <Button onClick={() => dialog.set(<MergeDialog into={own.id} />)}>{t("Merge")}</Button>
      <Button
        kind="primary"
        icon="note"
        onClick={() =>
          dialog.set(
            <ContactDialog member={own} isMinor={query.data?.is_minor} onSaved={refresh} />,
          )
        }
      >
        {t("Edit")}
      </Button>
    </div>
  );
  return (
    <Page title={t("Contact")} tools={tools}>
      <Loaded query={query}>
        {(contact) => (
          <div class="profile">
            <div class="stack">
              <div class="card customer">
                <Summary contact={contact} />
              </div>
              {can("privacy") && <Privacy contact={contact} />}
            </div>
            <div class="stack">
              {can("edit_contacts") && <Addresses contact={contact} />}
              {can("edit_contacts") && <Identity contact={contact} />}
              <Card title={t("Timeline")}>
                <div class="padded stack">
                  <Composer key={contact.id} contactId={contact.id} />
                  <Timeline id={contact.id} />
                </div>
              </Card>
            </div>
          </div>
        )}
      </Loaded>
    </Page>
  );
}
