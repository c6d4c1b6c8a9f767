import { useState } from "preact/hooks";
import { SLOW } from "ui/query";
import { can, useLatestQuery } from "../../platform/api";
import { useChanges } from "../../platform/stream";

/** desk returns no more names at once. */
const NAMES_MAX = 50;
const LIFETIME_MS = 300_000;

/** Returns a function that gives the name of one of these contacts. It asks only for new and changed ones. */
export function useContactNames(contacts: (string | undefined)[]) {
  const [known] = useState(() => new Map<string, { name: string; readAt: number }>());
  const [answers] = useState(() => new WeakSet());
  const wanted = new Set(contacts.flatMap((id) => id ?? []));
  for (const id of known.keys()) if (!wanted.has(id)) known.delete(id);
  // By their kind, because the stream would be opened anew for each caller's id.
  useChanges(
    [],
    ({ id }) => {
      const entry = known.get(id);
      if (entry) entry.readAt = 0;
    },
    ["profile"],
  );
  const isDue = (id: string) => Date.now() - (known.get(id)?.readAt ?? 0) > LIFETIME_MS;
  const ids = [...wanted].filter(isDue).slice(0, NAMES_MAX).sort().join();
  const params = ids && can("contacts") ? { ids } : null;
  const answer = useLatestQuery("GET /v1/contact-names", params, 3 * SLOW).data;
  if (answer && !answers.has(answer)) {
    answers.add(answer);
    for (const { id, name } of answer.items) known.set(id, { name, readAt: Date.now() });
  }
  return (contact = "") => known.get(contact)?.name;
}
