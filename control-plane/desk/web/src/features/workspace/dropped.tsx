// Says that a failure of the mesh has dropped the call, and whether its customer is being called back.
import { Button, Callout } from "ui";
import { useAction } from "ui/query";
import { request, useQuery } from "../../platform/api";
import { shows } from "../../platform/changes";
import { t } from "../../platform/language";
import { Failure } from "../../platform/page";

const INTERVAL_MS = 2000;

shows("GET /v1/calls/{id}/reconnection", "call");

export function DroppedNotice({ id }: { id: string }) {
  const query = useQuery("GET /v1/calls/{id}/reconnection", { id }, INTERVAL_MS);
  const action = useAction();
  const cancel = () => request("DELETE /v1/calls/{id}/reconnection", { id }).then(query.refresh);
  return (
    <div role="status">
      <Callout tone="warn" icon="phone">
        {query.data?.is_pending ? (
          <span class="row">
            {t("Call dropped. Calling back…")}
            <Button disabled={action.isBusy} onClick={() => action.run(cancel)}>
              {t("Cancel")}
            </Button>
          </span>
        ) : (
          t("Dropped by a failure")
        )}
      </Callout>
      <Failure error={action.error} />
    </div>
  );
}
