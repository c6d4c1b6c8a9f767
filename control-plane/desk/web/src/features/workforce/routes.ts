import { t } from "../../platform/language";
import type { Routes } from "../../platform/routes";
import { WorkforcePage } from "./page";
import { OwnShifts } from "./roster";

export const shifts: Routes = {
  section: { href: "/shifts", title: t("My shifts"), icon: "calendar", scope: "phone" },
  pages: { "/shifts": OwnShifts },
};

export const workforce: Routes = {
  section: { href: "/workforce", title: t("Workforce"), icon: "people", scope: "supervise" },
  pages: { "/workforce": WorkforcePage, "/workforce/ID": WorkforcePage },
};
