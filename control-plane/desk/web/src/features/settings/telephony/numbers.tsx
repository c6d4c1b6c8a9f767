// The tenant's phone numbers and the free ones, and the menus that they lead to.

import { Button, Card, type Columns, dialog, Empty, Table } from "ui";
import { ONCE } from "ui/query";
import { navigate } from "ui/router";
import { type Reply, refreshOperations, request, useQuery } from "../../../platform/api";
import { Choice, FormDialog, type Values } from "../../../platform/form";
import { displayName } from "../../../platform/names";
import { Loaded } from "../../../platform/page";
import { editHref } from "../collection";
import { convert } from "../editor/draft";
import { HistoryDialog } from "../editor/history";
import { asText } from "../form/shape";
import { useOptions } from "../form/sources";
import { t } from "../language";

type PhoneNumber = Reply<"GET /v1/telephony-numbers">["items"][0];

export const useNumbers = () => useQuery("GET /v1/telephony-numbers", {}, ONCE);

async function assign(number: string, menu: string) {
  await request("PUT /v1/telephony-numbers/{number}", { number }, { menu });
  refreshOperations("GET /v1/telephony-numbers");
}

const NumberHistory = ({ number, menu }: PhoneNumber) => (
  <HistoryDialog
    object={`number/${number}`}
    subject={{ form: "number", fields: { menu: { type: "string" } } }}
    current={menu ? `menu = "${menu}"\n` : ""}
    restore={async (text) => assign(number, asText((await convert(text)).values.menu))}
  />
);

/** Without a number, it proposes one that has no menu. */
function AssignDialog(props: { number?: string; menu?: string | null }) {
  const menus = Object.entries(useOptions("menu") ?? {});
  const all = useNumbers().data?.items ?? [];
  const numbers = all.map(({ number, menu }) => [
    number,
    menu ? t("{0}, now leads to {1}", number, displayName("menu", menu)) : number,
  ]);
  const number = props.number ?? all.find(({ menu }) => !menu)?.number ?? "";
  const save = ({ text }: Values) => assign(text("number"), text("menu"));
  return (
    <FormDialog title={t("Assign a number")} submit={t("Save")} onSubmit={save}>
      <Choice label={t("Number")} name="number" value={number} options={numbers} />
      <Choice label={t("Phone menu")} name="menu" value={props.menu ?? ""} options={menus} />
      <p class="secondary">{t("A change applies to new calls at once.")}</p>
    </FormDialog>
  );
}

/** Without any number, it leads to the page that says how to get one. */
export function AssignButton({ menu, kind }: { menu: string; kind?: string }) {
  const open = () => dialog.set(<AssignDialog menu={menu} />);
  const hasNumbers = Boolean(useNumbers().data?.items.length);
  return (
    <Button kind={kind} onClick={hasNumbers ? open : () => navigate("/settings/numbers")}>
      {t("Assign a number")}
    </Button>
  );
}

export function Numbers() {
  const columns: Columns<PhoneNumber> = {
    [t("Number")]: ({ number }) => <bdi class="medium num">{number}</bdi>,
    [t("Status")]: ({ is_free }) => (is_free ? t("Free to take") : t("Yours")),
    [t("Phone menu")]: ({ menu }) =>
      menu && <a href={`/menus${editHref("menu", menu)}`}>{displayName("menu", menu)}</a>,
    [`#${t("Action")}`]: (row) => (
      <span class="row end">
        {!row.is_free && (
          <Button onClick={() => dialog.set(<NumberHistory {...row} />)}>{t("Versions")}</Button>
        )}
        <Button onClick={() => dialog.set(<AssignDialog {...row} />)}>{t("Choose a menu")}</Button>
      </span>
    ),
  };
  const empty = (
    <Empty icon="phone" title={t("There are no numbers yet")}>
      <p>{t("Your operator connects a carrier and imports its numbers. They then appear here.")}</p>
    </Empty>
  );
  return (
    <Card title={t("Phone numbers")}>
      <Loaded query={useNumbers()}>
        {({ items }) => (
          <Table
            label={t("Phone numbers")}
            rows={items}
            id={({ number }) => number}
            {...{ columns, empty }}
          />
        )}
      </Loaded>
    </Card>
  );
}
