import { t } from "../../platform/language";
import type { Routes } from "../../platform/routes";

export const quality: Routes = {
  section: { href: "/quality", title: t("Compliance"), icon: "check", scope: "supervise" },
};
