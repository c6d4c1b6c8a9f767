import { SLOW } from "ui/query";
import { can, useLatestQuery } from "../../platform/api";

/** desk returns no more names at once. */
const NAMES_MAX = 50;

/** Returns a function that gives the name of one of the first of these contacts. */
export function useContactNames(contacts: (string | undefined)[]) {
  const ids = [...new Set(contacts.filter(Boolean))].slice(0, NAMES_MAX).sort().join();
  const params = ids && can("contacts") ? { ids } : null;
  const names = useLatestQuery("GET /v1/contact-names", params, 3 * SLOW).data?.items;
  return (contact?: string) => names?.find(({ id }) => id === contact)?.name;
}
