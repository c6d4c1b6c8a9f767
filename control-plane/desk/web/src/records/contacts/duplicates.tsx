// Contacts that may be one person.
import { Button, Card, type Columns, Empty, url } from "ui";
import { useAction } from "ui/query";
import { me, refreshOperations, request, type Schemas } from "../../platform/api";
import { contactName } from "../../platform/format";
import { t } from "../../platform/language";
import { ListTable, usePages } from "../../platform/list";
import { Failure, Page, Tabs } from "../../platform/page";

type Contact = Schemas["ContactView"];

export const refreshContacts = () =>
  refreshOperations(
    "GET /v1/automatic-merges",
    "GET /v1/contact-names",
    "GET /v1/contacts/{id}",
    "GET /v1/contacts/{id}/cards/{connector}",
    "GET /v1/contacts/{id}/screening",
    "GET /v1/contacts/{id}/shared-addresses",
    "GET /v1/contacts/{id}/suggestions",
    "GET /v1/contacts/{id}/timeline",
    "GET /v1/conversations/{id}",
    "GET /v1/duplicates",
    "GET /v1/inbox",
  );

export const ContactTabs = () =>
  !me.value?.user?.is_confined && (
    <Tabs
      path={location.pathname}
      tabs={{ "/contacts": t("Contacts"), "/contacts/duplicates": t("Duplicates") }}
    />
  );

export const ContactLink = ({ contact }: { contact: Contact }) => (
  <a class="medium" href={url`/contacts/${contact.id}`}>
    <bdi>{(!contact.profile.name && contact.formatted_phones[0]) || contactName(contact)}</bdi>
  </a>
);

export const sharedEmails = (one: Contact, other: Contact) =>
  one.profile.emails.filter((email) => other.profile.emails.includes(email));

/** The fields of the contact that stays win, so it is the one that says more about the person. */
function weight({ profile, claimed_emails }: Contact) {
  const { phones, emails, fields, company } = profile;
  const confirmed = emails.length - claimed_emails.length;
  return phones.length + confirmed + Object.keys(fields).length + (company ? 1 : 0);
}

/** Merges two contacts, or notes that they are two people. */
export function MergeChoice({ contact, other }: { contact: Contact; other: Contact }) {
  const action = useAction();
  const [source, target] = weight(contact) > weight(other) ? [other, contact] : [contact, other];
  const merge = () =>
    request("POST /v1/contacts/{id}/merge", { id: source.id }, { into: target.id });
  const distinguish = () =>
    request("POST /v1/contacts/{id}/distinctions", { id: contact.id }, { from: other.id });
  const run = (change: () => Promise<unknown>) => () =>
    action.run(() => change().then(refreshContacts));
  return (
    <>
      <span class="row">
        <Button disabled={action.isBusy} onClick={run(merge)}>
          {t("Merge")}
        </Button>
        <Button kind="quiet" disabled={action.isBusy} onClick={run(distinguish)}>
          {t("Not the same")}
        </Button>
      </span>
      <Failure error={action.error} />
    </>
  );
}

export function UndoButton({ id }: { id: string }) {
  const action = useAction();
  const undo = () => request("POST /v1/contacts/{id}/unmerge", { id }).then(refreshContacts);
  return (
    <>
      <Button onClick={() => action.run(undo)}>{t("Undo the merge")}</Button>
      <Failure error={action.error} />
    </>
  );
}

function describeObstacle({ contact, original }: Schemas["Duplicate"]) {
  if (contact.legal_hold || original.legal_hold) return t("One has a legal hold.");
  return contact.is_minor !== original.is_minor && t("Only one is a minor.");
}

export function DuplicatesPage() {
  const duplicates = usePages("GET /v1/duplicates", {});
  const merges = usePages("GET /v1/automatic-merges", {});
  const pairs: Columns<Schemas["Duplicate"]> = {
    [t("E-mail")]: ({ contact, original }) => sharedEmails(contact, original).join(", "),
    [t("Older contact")]: ({ original }) => <ContactLink contact={original} />,
    [t("Newer contact")]: ({ contact }) => <ContactLink contact={contact} />,
    [t("Action")]: (pair) =>
      describeObstacle(pair) || <MergeChoice contact={pair.contact} other={pair.original} />,
  };
  const merged = ({ id, into }: Schemas["AutomaticMerge"]) =>
    into.members.find((member) => member.id === id)?.profile;
  const done: Columns<Schemas["AutomaticMerge"]> = {
    [t("E-mail")]: (merge) => merged(merge)?.emails[0],
    [t("Sender")]: (merge) => <bdi>{merged(merge)?.name}</bdi>,
    [t("Merged into")]: ({ into }) => <ContactLink contact={into} />,
    [t("Action")]: ({ id }) => <UndoButton id={id} />,
  };
  const empty = (
    <Empty icon="merge" title={t("There are no duplicates")}>
      <p>{t("Contacts with the same e-mail address appear here.")}</p>
    </Empty>
  );
  return (
    <Page title={t("Contacts")} tools={<ContactTabs />}>
      <Card title={t("Contacts with the same address")}>
        <ListTable
          query={duplicates}
          label={t("Duplicates")}
          id={({ contact, original }) => contact.id + original.id}
          columns={pairs}
          empty={empty}
        />
      </Card>
      {(merges.pager || Boolean(merges.data?.items.length)) && (
        <Card
          title={t("Merged by the upgrade")}
          footer={t(
            "Mail from a known address used to create a second contact. Undo a merge if these are two people.",
          )}
        >
          <ListTable
            query={merges}
            label={t("Merged by the upgrade")}
            id={({ id }) => id}
            columns={done}
          />
        </Card>
      )}
    </Page>
  );
}
