import { Button, dialog, url } from "ui";
import { navigate } from "ui/router";
import { can, request, type Schemas, useQuery } from "../../platform/api";
import { Field, FormDialog } from "../../platform/form";
import { t } from "../../platform/language";
import { displayName } from "../../platform/names";
import { mediumName } from "./names";

/** Begins an e-mail, SMS or WhatsApp conversation, if a channel can reach the contact. */
export function WriteButton({ contact }: { contact: Schemas["ContactView"] }) {
  const channels =
    useQuery("GET /v1/channels", can("conversations") ? {} : null, 60_000).data?.items ?? [];
  const { phones, emails } = contact.profile;
  const ways = channels.flatMap(({ name, kind, writes_to_numbers, writes_to_addresses }) =>
    [...(writes_to_addresses ? emails : []), ...(writes_to_numbers ? phones : [])].map(
      (address) => ({
        label: `${mediumName({ medium: kind, channel: name })} (${displayName("channel", name)}): ${address}`,
        body: { contact_id: contact.id, channel: name, address },
      }),
    ),
  );
  const form = (
    <FormDialog
      title={t("Write to the customer")}
      submit={t("Next|step")}
      onSubmit={async ({ text }) => {
        const body = ways[Number(text("way"))]?.body;
        if (body)
          navigate(
            url`/conversations/${(await request("POST /v1/conversations", {}, { ...body, subject: text("subject") })).id}`,
          );
      }}
    >
      <select class="input" name="way" aria-label={t("Channel")}>
        {ways.map(({ label }, index) => (
          <option key={label} value={index}>
            {label}
          </option>
        ))}
      </select>
      <Field label={t("Subject of an e-mail")} name="subject" />
    </FormDialog>
  );
  if (ways.length === 0) return null;
  return (
    <Button icon="mail" onClick={() => dialog.set(form)}>
      {t("Write to the customer")}
    </Button>
  );
}
