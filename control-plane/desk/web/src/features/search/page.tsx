import { useLayoutEffect, useRef } from "preact/hooks";
import { Empty, Icon, Segmented, Select, useSettled, useStore } from "ui";
import { ONCE } from "ui/query";
import { navigate, useParam } from "ui/router";
import { can, request, type Schemas, useQuery } from "../../platform/api";
import { startOfDay } from "../../platform/format";
import { isComposing } from "../../platform/keys";
import { t } from "../../platform/language";
import { namedOptions } from "../../platform/names";
import { Page } from "../../platform/page";
import { addressOf } from "./hit";
import { type Params, Results } from "./results";
import { FIELD_ID, searchText } from "./state";

const QUERY_CHARS_MAX = 200;

function Choice(props: { name: string; label: string; options: Record<string, string> }) {
  const [value, setValue] = useParam(props.name);
  return <Select label={props.label} options={props.options} value={value} onChange={setValue} />;
}

function Day({ name, label }: { name: string; label: string }) {
  const [value, setValue] = useParam(name);
  return (
    <label class="row tight muted">
      {label}
      <input
        class="input"
        type="date"
        value={value}
        onChange={(event) => setValue(event.currentTarget.value)}
      />
    </label>
  );
}

function Filters() {
  const [kind, setKind] = useParam("kind");
  const users = useQuery("GET /v1/colleagues", {}, ONCE).data?.items ?? [];
  const channels = useQuery("GET /v1/channels", {}, ONCE).data?.items ?? [];
  const queues = useQuery("GET /v1/centre", {}, ONCE).data?.queues ?? [];
  const kinds = {
    "": t("All"),
    conversation: t("Conversations"),
    call: t("Calls"),
    ...(can("cases") && { case: t("Cases") }),
    ...(can("edit_contacts") && { contact: t("Contacts") }),
  };
  const agents = Object.fromEntries(users.map(({ id, name }) => [id, name]));
  return (
    <div class="row tools">
      <Segmented<string> label={t("Kind")} options={kinds} value={kind} onChange={setKind} />
      <Choice name="agent" label={t("Agent")} options={{ "": t("All agents"), ...agents }} />
      <Choice
        name="channel"
        label={t("Channel")}
        options={namedOptions("channel", channels, t("All channels"))}
      />
      <Choice
        name="queue"
        label={t("Queue")}
        options={namedOptions("queue", queues, t("All queues"))}
      />
      <Day name="from" label={t("From")} />
      <Day name="to" label={t("To")} />
    </div>
  );
}

/** Returns the start of a day in the browser's time zone, or `undefined` if it is no date. */
const readDay = (day: string, daysLater: number) =>
  startOfDay(Date.parse(`${day}T12:00`), daysLater) || undefined;

const useParams = (): Params => ({
  kind: useParam("kind")[0] as Schemas["SearchKind"],
  agent: useParam("agent")[0],
  channel: useParam("channel")[0],
  queue: useParam("queue")[0],
  from: readDay(useParam("from")[0], 0),
  to: readDay(useParam("to")[0], 1),
});

/** Opens the conversation or case that a text such as #1042 names, whatever the filters. */
async function openNumbered(event: SubmitEvent) {
  event.preventDefault();
  const query = searchText.value.trim();
  if (!/^#\d+$/.test(query)) return;
  // The list below reports a failure.
  const found = await request("POST /v1/search", {}, { query }).catch(() => undefined);
  const [hit, other] = found?.items.filter(({ excerpt }) => !excerpt) ?? [];
  if (hit && !other && location.pathname === "/search") navigate(addressOf(hit));
}

/** The arrow keys lead from the field through the results, and back. */
function moveFocus(event: KeyboardEvent) {
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  const stops = [...document.querySelectorAll<HTMLElement>(`#${FIELD_ID}, .hit`)];
  const index = stops.indexOf(event.target as HTMLElement);
  if (!step || index < 0 || isComposing(event)) return;
  event.preventDefault();
  stops[index + step]?.focus();
}

export function SearchPage() {
  const text = useStore(searchText);
  const query = useSettled(text.trim());
  const params = useParams();
  const field = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => {
    field.current?.focus();
    field.current?.select();
    addEventListener("keydown", moveFocus);
    return () => removeEventListener("keydown", moveFocus);
  }, []);
  return (
    <Page title={t("Search")}>
      <div class="stack search-page">
        <form class="search-field" onSubmit={openNumbered}>
          <Icon name="search" />
          <input
            ref={field}
            id={FIELD_ID}
            class="input"
            type="search"
            dir="auto"
            aria-label={t("Search")}
            placeholder={t("Words, a name, a number or an e-mail address")}
            value={text}
            maxLength={QUERY_CHARS_MAX}
            autocomplete="off"
            spellcheck={false}
            // A pasted tab would be refused.
            onInput={(event) => searchText.set(event.currentTarget.value.replace(/\p{Cc}/gu, " "))}
          />
        </form>
        <Filters />
        <section class="card hits" aria-label={t("Search results")}>
          {query ? (
            <Results key={JSON.stringify([query, params])} query={query} params={params} />
          ) : (
            <Empty icon="search" title={t("Search messages, notes, calls, cases and contacts")}>
              <p>
                {t(
                  "All words must occur. Put a phrase in quotation marks. Type # and a number to open that conversation or case.",
                )}
              </p>
            </Empty>
          )}
        </section>
      </div>
    </Page>
  );
}
