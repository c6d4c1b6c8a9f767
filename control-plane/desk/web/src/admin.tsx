// The pages that agents rarely or never open. They are a file of their own, which loads on demand.
// Their translations must have arrived before any other module uses them.
import "./features/settings/language";
import { CampaignsPage } from "./features/campaigns/list";
import { CampaignPage } from "./features/campaigns/page";
import { ArticlePage } from "./features/knowledge/article";
import { KnowledgePage } from "./features/knowledge/list";
import { LivePage } from "./features/live/page";
import { LiveRules } from "./features/live/rules";
import { PrivacyPage } from "./features/privacy/page";
import { CallsPage } from "./features/quality/calls";
import { EvaluationPage, QualityPage } from "./features/quality/page";
import { ReportsPage } from "./features/reports/page";
import { BotPage } from "./features/settings/bot/page";
import { StartPage } from "./features/settings/checklist";
import { SettingsPage } from "./features/settings/page";
import { HoursPage } from "./features/settings/telephony/hours";
import { MenusPage } from "./features/settings/telephony/menus";
import { WorkforcePage } from "./features/workforce/page";
import type { Pages } from "./platform/routes";

export const PAGES: Pages = {
  "/bot": BotPage,
  "/bot/ID": BotPage,
  "/calls": CallsPage,
  "/campaigns": CampaignsPage,
  "/campaigns/ID": CampaignPage,
  "/hours": HoursPage,
  "/knowledge": KnowledgePage,
  "/knowledge/ID": ArticlePage,
  "/live": LivePage,
  "/live/ID": LiveRules,
  "/menus": MenusPage,
  "/privacy": PrivacyPage,
  "/privacy/ID": PrivacyPage,
  "/quality": QualityPage,
  "/quality/ID": EvaluationPage,
  "/reports": ReportsPage,
  "/settings": SettingsPage,
  "/settings/ID": SettingsPage,
  "/start": StartPage,
  "/workforce": WorkforcePage,
  "/workforce/ID": WorkforcePage,
};
