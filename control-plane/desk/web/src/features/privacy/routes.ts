import { t } from "../../platform/language";
import type { Routes } from "../../platform/routes";

export const privacy: Routes = {
  section: { href: "/privacy", title: t("Privacy"), icon: "shield", scope: "privacy" },
};
