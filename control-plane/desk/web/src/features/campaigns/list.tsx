// All campaigns, and the do-not-call lists that they obey.

import { Button, Card, type Columns, dialog, Empty, Icon, Status, url } from "ui";
import { LIVE, useAction } from "ui/query";
import { useParam } from "ui/router";
import { can, request, type Schemas, useQuery } from "../../platform/api";
import { DangerButton, Field, FormDialog, type Values } from "../../platform/form";
import { count, moment } from "../../platform/format";
import { t } from "../../platform/language";
import { ServerText } from "../../platform/language/server";
import { ListTable } from "../../platform/list";
import { displayName, queueName } from "../../platform/names";
import { Failure, Page } from "../../platform/page";
import { CampaignEditor } from "../settings/documents";
import { RenameButton } from "../settings/editor/naming";
import { ListImport } from "./imports";
import { abandonment, type Campaign, modeName, stateOf } from "./names";

export function StartStop({ name: id, is_running }: Campaign) {
  const action = useAction();
  const operation = is_running ? "POST /v1/campaigns/{id}/stop" : "POST /v1/campaigns/{id}/start";
  return (
    <>
      <Failure error={action.error} />
      <Button
        kind={is_running ? "destructive" : "primary"}
        icon={is_running ? "pause" : "play"}
        onClick={() => action.run(() => request(operation, { id }))}
      >
        {is_running ? t("Stop") : t("Start")}
      </Button>
    </>
  );
}

function RequestDialog() {
  const add = ({ text }: Values) =>
    request("POST /v1/do-not-call-requests", {}, { number: text("number") });
  return (
    <FormDialog title={t("Add a number")} submit={t("Save")} staysOpen confirms onSubmit={add}>
      <Field label={t("Phone")} name="number" type="tel" required />
    </FormDialog>
  );
}

function DoNotCallLists() {
  const query = useQuery("GET /v1/do-not-call-lists", {});
  const ids = query.data?.items.map(({ id }) => id) ?? [];
  const columns: Columns<Schemas["DoNotCallList"]> = {
    [t("Name")]: ({ id }) => <b>{displayName("do_not_call_list", id)}</b>,
    [t("Status")]: ({ problem }) =>
      problem ? (
        <p class="long">
          <Status tone="danger" word={t("Incomplete, so its campaigns do not dial")} />
          <br />
          <ServerText text={problem} />
        </p>
      ) : (
        <Status tone="ok" word={t("OK")} />
      ),
    [`#${t("Numbers")}`]: ({ numbers }) => count(numbers),
    [t("Updated")]: ({ updated_at }) => moment(updated_at),
    [`#${t("Action")}`]: ({ id }) => {
      const remove = () => request("DELETE /v1/do-not-call-lists/{id}", { id });
      return id === "requests" ? undefined : (
        <span class="row end">
          <RenameButton kind="do_not_call_list" {...{ id, ids }} />
          <Button onClick={() => dialog.set(<ListImport name={id} ids={ids} />)}>
            {t("Replace")}
          </Button>
          <DangerButton
            title={t("Delete")}
            warning={t(
              "The numbers of {0} may then be called.",
              displayName("do_not_call_list", id),
            )}
            run={remove}
          />
        </span>
      );
    },
  };
  const tools = (
    <>
      {can("edit_contacts") && (
        <Button onClick={() => dialog.set(<RequestDialog />)}>{t("Add a number")}</Button>
      )}
      <Button icon="plus" onClick={() => dialog.set(<ListImport ids={ids} />)}>
        {t("Upload a list")}
      </Button>
    </>
  );
  return (
    <Card title={t("Do-not-call lists")} tools={tools}>
      <ListTable
        query={query}
        label={t("Do-not-call lists")}
        columns={columns}
        empty={<Empty icon="shield" title={t("No number is suppressed")} />}
      />
    </Card>
  );
}

function CampaignList() {
  const query = useQuery("GET /v1/campaigns", {}, LIVE);
  const columns: Columns<Campaign> = {
    [t("Name")]: ({ name }) => (
      <a class="medium" href={url`/campaigns/${name}`}>
        {displayName("campaign", name)}
      </a>
    ),
    [t("Status")]: (campaign) => <Status {...stateOf(campaign)} />,
    [t("Mode")]: ({ mode }) => modeName(mode),
    [t("Queue")]: ({ mode, queue }) => (mode === "agentless" ? undefined : queueName(queue)),
    [`#${t("Calls today")}`]: ({ today }) => count(today.calls),
    [`#${t("Answered")}`]: ({ today }) => count(today.answered),
    [`#${t("Abandoned")}`]: abandonment,
    [`#${t("Action")}`]: (campaign) => (
      <span class="row end">
        <StartStop {...campaign} />
      </span>
    ),
  };
  const add = (
    <a class="button primary push" href="/campaigns?new=1">
      <Icon name="plus" />
      {t("New campaign")}
    </a>
  );
  const empty = (
    <Empty icon="out" title={t("There are no campaigns yet")}>
      <p>{t("A campaign calls a list of leads, within their hours and for your agents.")}</p>
    </Empty>
  );
  return (
    <Page title={t("Campaigns")} tools={add}>
      <Card title={t("Campaigns")}>
        <ListTable
          query={query}
          label={t("Campaigns")}
          id={({ name }) => name}
          columns={columns}
          empty={empty}
        />
      </Card>
      <DoNotCallLists />
    </Page>
  );
}

export const CampaignsPage = () =>
  useParam("new")[0] ? <CampaignEditor id="" /> : <CampaignList />;
