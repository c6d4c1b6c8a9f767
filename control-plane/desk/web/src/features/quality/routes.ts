import { t } from "../../platform/language";
import type { Routes } from "../../platform/routes";
import { CallReviewPage } from "./call";

export const calls: Routes = {
  section: { href: "/calls", title: t("Calls"), icon: "phone", scope: "supervise" },
  pages: { "/calls/ID": CallReviewPage },
};

export const quality: Routes = {
  section: { href: "/quality", title: t("Compliance"), icon: "check", scope: "supervise" },
};
