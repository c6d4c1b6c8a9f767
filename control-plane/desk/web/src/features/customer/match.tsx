// The contact that is most likely the same person, beside a conversation.
import { useEffect } from "preact/hooks";
import { Icon, Properties } from "ui";
import { ONCE } from "ui/query";
import { can, useQuery } from "../../platform/api";
import { t } from "../../platform/language";
import { ContactLink, MergeChoice, sharedEmails } from "../../records/contacts/duplicates";
import { NumberLink } from "../../records/tickets/number-link";

const FIELDS_SHOWN = 2;

export function LikelyMatch({ contactId }: { contactId: string }) {
  const params = can("edit_contacts") ? { id: contactId } : null;
  const contact = useQuery("GET /v1/contacts/{id}", params, ONCE).data;
  // A visitor may give a name or an address later.
  const known = contact && `${contact.profile.name} ${contact.profile.emails}`;
  const suggestions = useQuery("GET /v1/contacts/{id}/suggestions", params, ONCE);
  useEffect(() => void (suggestions.data && suggestions.refresh()), [known]);
  const match = suggestions.data?.items.find((it) => it.is_minor === contact?.is_minor);
  if (!contact || !match) return null;
  const { phones, company, fields } = match.profile;
  const shared = sharedEmails(contact, match);
  const claimed = [...contact.claimed_emails, ...match.claimed_emails];
  const isConfirmed = shared.some((email) => !claimed.includes(email));
  const byAddress = isConfirmed
    ? t("The e-mail address is the same.")
    : t("The e-mail address is the same, but anybody could have typed it.");
  return (
    <section class="inset match stack" aria-label={t("Likely match in your contacts")}>
      <h3 class="row">
        <Icon name="merge" />
        {t("Likely match in your contacts")}
      </h3>
      <Properties
        class=""
        of={{
          [t("Name|person")]: <ContactLink contact={match} />,
          [t("Company")]: company,
          [t("Phone")]: phones[0] && <NumberLink number={phones[0]} />,
          ...Object.fromEntries(Object.entries(fields).slice(0, FIELDS_SHOWN)),
        }}
      />
      <p class="small secondary">
        {shared.length > 0 ? byAddress : t("Only the name is the same.")}
      </p>
      <MergeChoice key={match.id} contact={contact} other={match} />
    </section>
  );
}
