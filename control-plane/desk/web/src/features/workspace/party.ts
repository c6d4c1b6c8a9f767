import type { Item } from "voxmesh";
import { can } from "../../platform/api";
import { callerName, contactName } from "../../platform/format";
import { t } from "../../platform/language";
import { useCaller } from "../../records/calls/log";
import { callIdOf, contactOf, customerOf, isTestCall } from "../../records/tickets/items";

/** Returns the name of a call's customer. Without a session, it is the number. */
export function useParty(item: Item): string {
  const hasRecord = can("contacts") && !isTestCall(item);
  const { contact } = useCaller(
    hasRecord ? callIdOf(item) : undefined,
    hasRecord ? contactOf(item) : undefined,
  );
  if (isTestCall(item)) return t("Test call");
  return contact.data ? contactName(contact.data) : callerName(customerOf(item));
}
