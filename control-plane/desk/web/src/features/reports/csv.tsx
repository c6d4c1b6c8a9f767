// Downloads a report's CSV with headings in the page's language. English keeps those of the API.
import { useAction } from "ui/query";
import { fetchBlob } from "../../platform/api";
import { language } from "../../platform/language";
import { DownloadLink, Failure } from "../../platform/page";
import { type Message, t } from "../settings/language";
import { nameOfResult } from "./result-names";

const HEAD_BYTES_MAX = 4096;
/** A browser may ask the user before it reads the file. */
const KEEP_MS = 60_000;

/** By column, without its unit. */
const HEADINGS: Record<string, Message> = {
  abandon_rate: "Abandon rate",
  agent: "Agent",
  answer_time: "Answer time",
  call: "Call",
  call_result: "Result of the call",
  callbacks: "Asked for a call-back",
  callers: "Calls that reached a queue",
  channel_name: "Channel",
  contact: "Contact",
  conversation: "Conversation",
  counted: "Counted for the service level",
  csat: "Satisfaction",
  declined_offers: "Declined offers",
  direction: "Direction",
  disposition: "Outcome",
  ended_by: "Ended by",
  entered_at: "Date and time",
  errors: "Error",
  first_contact_resolution: "First-contact resolution",
  first_contacts: "First contacts",
  first_contacts_resolved: "Resolved first contacts",
  first_response: "First response",
  first_response_median: "Median first response",
  from: "Period",
  handle_time: "Handle time",
  hold: "On hold",
  in_time: "In time",
  is_warm_transfer: "Warm transfer",
  label: "Label",
  missed_offers: "Missed offers",
  next_response: "Next response",
  next_response_median: "Median next response",
  next_responses: "Next response",
  occupancy: "Occupancy",
  offered: "Offered",
  outbound: "Outbound, answered",
  outbound_unanswered: "Outbound, not answered",
  overdue: "Overdue",
  queue_name: "Queue",
  reconnected: "Reconnected calls",
  reopen_rate: "Reopen rate",
  repeat_contacts: "Repeat contacts",
  resolution: "Resolution time",
  resolution_median: "Median resolution",
  result: "Result",
  score: "Score",
  service_level: "Service level",
  surveys: "Ratings",
  talk: "Talk time",
  ticket: "ID",
  timed_out: "Waited too long",
  transfers: "Transfers",
  wait: "Waited",
  warm_transfers: "Warm transfer",
  wrap: "Wrap-up",
};
const RESULTS =
  /^(answered|(short_)?abandoned|full|left|redirected|lost|closed|waiting|no_reply|resolved)$/;
const UNITS: Record<string, string> = { id: "ID", ms: "ms", s: "s", p90_s: "P90, s" };

/** Returns an unknown column as it is. */
function headingOf(column: string): string {
  if (column === "calls_total") return t("Incoming calls");
  if (column.startsWith("calls_"))
    return `${t("Incoming calls")}: ${nameOfResult(column.slice("calls_".length))}`;
  if (column === "queue" || column === "channel") return `${headingOf(`${column}_name`)} (ID)`;
  if (RESULTS.test(column)) return nameOfResult(column);
  const [, name = column, unit] = /^(.+?)_(id|ms|p90_s|s)$/.exec(column) ?? [];
  const heading = HEADINGS[name];
  return heading ? t(heading) + (unit ? ` (${UNITS[unit]})` : "") : column;
}

/** Moves a last column with names behind the first, which has their ids. Only names have quotes. */
async function moveNames(columns: string[], rows: Blob): Promise<[string[], Blob | string]> {
  const [id = "", ...figures] = columns;
  const name = figures.pop();
  if (name !== `${id}_name`) return [columns, rows];
  const row = new RegExp(
    `(\\r\\n[^,]*)((?:,[^,]*){${figures.length}})(,(?:(?:"[^"]*")+|[^\\r]*))`,
    "g",
  );
  return [[id, name, ...figures], (await rows.text()).replace(row, "$1$3$2")];
}

async function download(href: string) {
  const file = await fetchBlob(href);
  const start = new Uint8Array(await file.slice(0, HEAD_BYTES_MAX).arrayBuffer());
  const end = start.indexOf("\r".charCodeAt(0));
  // The decoder drops the byte order mark.
  const original = new TextDecoder().decode(start.subarray(0, end)).split(",");
  const [columns, rows] = await moveNames(original, file.slice(end));
  const head = columns.map((column) => `"${headingOf(column)}"`).join(",");
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([`\ufeff${head}`, rows], { type: "text/csv" }));
  link.download = /\w+\.csv/.exec(href)?.[0] ?? "";
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), KEEP_MS);
}

export function CsvLink({ href }: { href: string }) {
  const action = useAction(() => {});
  const onClick = (event: MouseEvent) => {
    if (language === "en") return;
    event.preventDefault();
    if (!action.isBusy) action.run(() => download(href));
  };
  return (
    <>
      <Failure error={action.error} />
      <DownloadLink href={href} onClick={onClick}>
        CSV
      </DownloadLink>
    </>
  );
}
