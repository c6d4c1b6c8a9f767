// The lead that an agent looks at before its call.

import { useState } from "preact/hooks";
import { Button, Callout, Store } from "ui";
import { sleep, useAction } from "ui/query";
import { onUserChange, request, useQuery } from "../../platform/api";
import { t } from "../../platform/language";
import { displayName } from "../../platform/names";
import { Failure } from "../../platform/page";

/** `lead` is null if the campaign has none now. */
export const preview = new Store<
  { campaign: string; lead: string | null; contact_id: string | null } | undefined
>(undefined);
onUserChange(() => preview.set(undefined));

/** The dialler withdraws a call that it cannot offer to the agent within 4 s. */
const OFFER_TIMEOUT_MS = 6_000;

/** It is shown only while the agent has no call. */
export function PreviewBar() {
  const [isUndialled, setUndialled] = useState(false);
  const campaigns = useQuery("GET /v1/me/campaigns", {}).data?.items ?? [];
  const action = useAction();
  const { campaign, lead } = preview.value ?? {};
  const reserve = (id: string, skip: boolean) =>
    action.run(async () => {
      setUndialled(false);
      preview.set({
        campaign: id,
        ...(await request("POST /v1/campaigns/{id}/preview", { id }, { skip })),
      });
    });
  const call = (id: string) =>
    action.run(async () => {
      await request("POST /v1/leads/{id}/call", { id }).finally(() => preview.set(undefined));
      await sleep(OFFER_TIMEOUT_MS);
      setUndialled(true);
    });
  if (campaigns.length === 0) return null;
  return (
    <div class="alerts">
      <Failure error={action.error} />
      {isUndialled && (
        <Callout tone="warn">
          {t("The lead was not called. Finish your open chats and offers, and try again.")}
        </Callout>
      )}
      <div class="row end">
        {lead === null && <span class="muted">{t("No lead may be called now.")}</span>}
        {campaign && lead ? (
          <>
            <Button kind="large" onClick={() => reserve(campaign, true)}>
              {t("Skip")}
            </Button>
            <Button
              kind="large primary"
              icon="phone"
              disabled={action.isBusy}
              onClick={() => call(lead)}
            >
              {t("Call the lead")}
            </Button>
          </>
        ) : (
          campaigns.map(({ id }) => (
            <Button
              key={id}
              kind="large"
              icon="out"
              disabled={action.isBusy}
              onClick={() => reserve(id, false)}
            >
              {t("Next lead of {0}", displayName("campaign", id))}
            </Button>
          ))
        )}
      </div>
    </div>
  );
}
