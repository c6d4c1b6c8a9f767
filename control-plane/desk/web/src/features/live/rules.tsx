// The form of the targets, and of the thresholds of alerts.
import { Card } from "ui";
import { ONCE } from "ui/query";
import { can, useQuery } from "../../platform/api";
import { percent } from "../../platform/format";
import { Loaded } from "../../platform/page";
import { Editor } from "../settings/editor/editor";
import { t } from "../settings/language";

function Explanation() {
  const planned = useQuery("GET /v1/workforce", {}, ONCE).data?.service_level_percent;
  const share = percent(planned && planned / 100) ?? "…";
  return (
    <Card title={t("Service level")}>
      <div class="stack padded secondary">
        <p>
          {t(
            "The share of customers to answer in time. An empty field stands for {0}, the goal in Workforce.",
            share,
          )}
        </p>
        <p>
          {t(
            "The time is a queue's answer target for calls, and otherwise a channel's reply target. An administrator sets them.",
          )}
        </p>
        {can("admin") && (
          <p class="row">
            <a class="link" href="/settings/queues">
              {t("Queues")}
            </a>
            <a class="link" href="/settings/channels">
              {t("Channels")}
            </a>
          </p>
        )}
      </div>
    </Card>
  );
}

export const LiveRules = () => (
  <Loaded query={useQuery("GET /v1/live/rules", {}, ONCE)}>
    {({ preset }) => (
      <Editor
        kind="settings"
        name="live"
        title={t("Targets and alerts")}
        parent={{ href: "/live", title: t("Live") }}
        defaults={preset}
        aside={() => <Explanation />}
      />
    )}
  </Loaded>
);
