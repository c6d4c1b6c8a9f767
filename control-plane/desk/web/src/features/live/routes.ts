import { h } from "preact";
import { SLOW } from "ui/query";
import { useQuery } from "../../platform/api";
import { t } from "../../platform/language";
import { Count, NavigationLink } from "../../platform/navigation";
import type { Routes } from "../../platform/routes";

const link = { href: "/live", title: t("Live"), icon: "pulse" } as const;

function Links({ path }: { path: string }) {
  const unread = useQuery("GET /v1/live/alerts", {}, SLOW).data?.items.length ?? 0;
  const count = h(Count, { unread, label: `${t("Alerts")}: ${unread}` });
  return h(NavigationLink, { ...link, isCurrent: path.startsWith(link.href) }, count);
}

export const live: Routes = { section: { ...link, scope: "supervise", Links } };
