import { Icon } from "ui";
import { t } from "../../platform/language";

export const TEST_CALL_PATH = "/test-call";

export const TestCallLink = ({ kind = "" }: { kind?: string }) => (
  <a class={`button test-call ${kind}`} href={TEST_CALL_PATH} target="_blank" rel="noopener">
    <Icon name="phone" />
    {t("Test call")}
  </a>
);
