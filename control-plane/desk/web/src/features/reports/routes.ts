import { t } from "../../platform/language";
import type { Routes } from "../../platform/routes";

export const reports: Routes = {
  section: { href: "/reports", title: t("Reports"), icon: "bars", scope: "supervise" },
};
