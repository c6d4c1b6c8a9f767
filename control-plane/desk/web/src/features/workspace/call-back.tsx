// Leads an agent who has called a customer back to that customer's voicemail.
import { Callout, url } from "ui";
import { ONCE } from "ui/query";
import { me, useQuery } from "../../platform/api";
import { t } from "../../platform/language";
import { isCall, ownerOf } from "../../records/conversations/names";

/** Returns the address of the user's open voicemail of a contact. The customer's pane makes the same request. */
export function useOwnVoicemail(id: string | null | undefined) {
  const entries = useQuery("GET /v1/contacts/{id}/timeline", id ? { id } : null, ONCE).data?.items;
  const own = entries?.find(
    (entry) =>
      entry.kind === "conversation" &&
      isCall(entry.medium) &&
      ownerOf(entry) === me.value?.user?.id,
  );
  return own && url`/conversations/${own.id}`;
}

export const VoicemailNotice = ({ href }: { href: string }) => (
  <Callout tone="busy" icon="voicemail">
    <a href={href}>{t("This customer's message is still open. Resolve it after the call.")}</a>
  </Callout>
);
