import { t } from "../../platform/language";
import type { Routes } from "../../platform/routes";
import { CasePage } from "./case";
import { InboxLinks } from "./navigation";
import { InboxPage } from "./page";

export const inbox: Routes = {
  section: {
    href: "/",
    title: t("Inbox"),
    icon: "inbox",
    scope: "conversations",
    Links: InboxLinks,
  },
  pages: {
    "/": InboxPage,
    "/inbox": InboxPage,
    "/inbox/ID": InboxPage,
    "/conversations": InboxPage,
    "/conversations/ID": InboxPage,
    "/cases/ID": CasePage,
  },
  isOnePage: true,
};
