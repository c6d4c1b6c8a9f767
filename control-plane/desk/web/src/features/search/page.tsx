import { t } from "../../platform/language";
import { Page } from "../../platform/page";

export const SearchPage = () => <Page title={t("Search")}>{null}</Page>;
