import { t } from "../../platform/language";
import type { Routes } from "../../platform/routes";

export const knowledge: Routes = {
  section: { href: "/knowledge", title: t("Knowledge"), icon: "book", scope: "conversations" },
};
