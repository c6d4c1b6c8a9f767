import { useState } from "preact/hooks";
import { closeDialog, Dialog, Icon, type IconName, Input, url } from "ui";
import { SLOW } from "ui/query";
import { useOverview } from "./api";
import { matches } from "./format";
import { useTrunks } from "./pages/trunks";
import { SECTIONS } from "./sections";
import { alone, groupBySite, hasMembers } from "./sites";

interface Result {
  icon: IconName;
  title: string;
  href: string;
  note?: string;
  search?: string;
}

const MAX_RESULTS = 8;

function useResults(text: string): Result[] {
  const pops = useOverview(SLOW).data?.pops ?? [];
  const trunks = useTrunks().data?.trunks ?? [];
  const pages = Object.values(SECTIONS).flat();
  if (!text) return pages;
  if (/^[0-9a-f]{32}$/.test(text))
    return [{ icon: "phone", title: "Open this call", href: url`/calls/${text}` }];
  const named: Result[] = [
    ...[...groupBySite(pops).filter(hasMembers), ...pops.map(alone)].map(
      ({ id, region, location }): Result => ({
        icon: "server",
        title: id,
        note: location?.city ?? region,
        href: url`/pops/${id}`,
      }),
    ),
    ...trunks.map(
      ({ trunk_id = "", host }): Result => ({
        icon: "trunk",
        title: trunk_id,
        note: host,
        href: url`/trunks/${trunk_id}`,
      }),
    ),
    ...pages,
  ];
  const calls: Result = {
    icon: "phone",
    title: "Find calls",
    note: text,
    href: "/calls",
    search: text,
  };
  if (/^\+?[\d ()-]+$/.test(text))
    return [calls, { ...calls, icon: "route", title: "Explain the route", href: "/routing" }];
  return [
    ...named.filter((each) => matches(text, each.title, each.note)).slice(0, MAX_RESULTS),
    calls,
  ];
}

function moveFocus(event: KeyboardEvent) {
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (!step) return;
  event.preventDefault();
  const stops = [...(event.currentTarget as Element).querySelectorAll<HTMLElement>("input, a")];
  stops.at((stops.indexOf(event.target as HTMLElement) + step) % stops.length)?.focus();
}

export function Search() {
  const [text, setText] = useState("");
  const results = useResults(text.trim());
  const openFirst = (event: SubmitEvent) => {
    event.preventDefault();
    (event.currentTarget as Element).querySelector("a")?.click();
  };

  return (
    <Dialog title="Search">
      <form class="palette nav" onSubmit={openFirst} onKeyDown={moveFocus}>
        <Input label="Number, call ID, SIP Call-ID, POP or trunk" value={text} onInput={setText} />
        {results.map((result) => (
          <a
            key={result.href + result.title + result.note}
            href={result.href}
            data-search={result.search}
            onClick={closeDialog}
          >
            <Icon name={result.icon} />
            {result.title}
            <bdi class="muted truncate">{result.note}</bdi>
          </a>
        ))}
      </form>
    </Dialog>
  );
}
