import { t } from "../../platform/language";
import type { Routes } from "../../platform/routes";

export const live: Routes = {
  section: { href: "/live", title: t("Live"), icon: "pulse", scope: "supervise" },
};
