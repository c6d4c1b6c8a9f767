import { t } from "../../platform/language";
import type { Routes } from "../../platform/routes";
import { ContactsPage } from "./list";

export const contacts: Routes = {
  section: { href: "/contacts", title: t("Contacts"), icon: "user", scope: "edit_contacts" },
  pages: { "/contacts": ContactsPage },
};
