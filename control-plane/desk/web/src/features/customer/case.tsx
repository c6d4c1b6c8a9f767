// One case and its customer.
import { Badge } from "ui";
import { ONCE } from "ui/query";
import { useQuery } from "../../platform/api";
import { shows } from "../../platform/changes";
import { t } from "../../platform/language";
import { Loaded, useTitle } from "../../platform/page";
import { CaseFile } from "../../records/cases/file";
import { stateOfCase } from "../../records/cases/forms";
import { CustomerPane } from "./pane";

shows("GET /v1/cases/{id}", "case");

export function CasePage({ id }: { id: string }) {
  const query = useQuery("GET /v1/cases/{id}", { id });
  const summary = query.data?.case;
  const contact = useQuery(
    "GET /v1/contacts/{id}",
    summary ? { id: summary.contact_id } : null,
    ONCE,
  );
  useTitle(t("Case"));
  return (
    <>
      <main class="pane conversation" id="content" tabIndex={-1}>
        <header class="topbar">
          <h1 class="truncate">
            <bdi>{summary?.subject ?? t("Case")}</bdi>
          </h1>
          <span class="muted num">{summary && `#${summary.number}`}</span>
          <span class="push" />
          {summary && <Badge {...stateOfCase(summary)} />}
        </header>
        <Loaded query={query}>{(file) => <CaseFile file={file} />}</Loaded>
      </main>
      <CustomerPane query={contact} isExpected={Boolean(summary)} />
    </>
  );
}
