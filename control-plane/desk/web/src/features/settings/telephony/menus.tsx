// The phone menus, and the test call of a draft.
import { Button } from "ui";
import { useAction } from "ui/query";
import { languageName } from "../../../platform/format";
import { language } from "../../../platform/language";
import { Failure } from "../../../platform/page";
import { callDraftMenu } from "../../../records/tickets/test-link";
import { Collection, type Starter } from "../collection";
import { MenuDiagram } from "../diagram/menu";
import { type Draft, textOf } from "../editor/draft";
import { asTexts } from "../form/shape";
import { useSite } from "../form/sources";
import { t } from "../language";
import { useTelephonyList } from "./list";
import { AssignButton, useNumbers } from "./numbers";
import { starterLanguages, starterMenu } from "./starters";

function TestCallButton({ draft }: { draft: Draft }) {
  const action = useAction(() => {});
  return (
    <>
      <Failure error={action.error} />
      <Button icon="phone" onClick={() => action.run(() => textOf(draft).then(callDraftMenu))}>
        {t("Test call")}
      </Button>
    </>
  );
}

export function MenusPage() {
  const list = useTelephonyList();
  const numbers = useNumbers().data?.items;
  const site = useSite();
  const languages = starterLanguages(language);
  const starters: Starter[] = [
    {
      id: "one",
      kind: "menu",
      name: "",
      title: t("New menu in one language"),
      initial: starterMenu([languages[0]], site),
    },
    {
      id: "two",
      kind: "menu",
      name: "",
      title: t("New menu in two languages"),
      initial: starterMenu(languages, site),
    },
  ];
  const numbersOf = (name: string) =>
    numbers?.flatMap(({ number, menu }) => (menu === name ? number : [])).join(", ");
  return (
    <Collection
      {...list}
      title={t("Phone menus")}
      kinds={["menu"]}
      icon="route"
      empty={[
        t("There are no phone menus"),
        t("A menu greets callers, and leads them to a queue."),
      ]}
      columns={{
        [t("Phone numbers")]: ({ name }) =>
          numbersOf(name) ? (
            <a href="/settings/numbers">{numbersOf(name)}</a>
          ) : (
            <AssignButton menu={name} kind="link" />
          ),
        [t("Languages")]: ({ values }) => asTexts(values.languages).map(languageName).join(", "),
        ...list.setColumn,
      }}
      starters={list.query.data && starters}
      editor={(_, name) => ({
        Diagram: MenuDiagram,
        tools: (draft) => (
          <>
            {name && numbersOf(name) === "" && <AssignButton menu={name} kind="primary" />}
            {numbersOf(name) && (
              <a class="num" dir="ltr" href="/settings/numbers">
                {numbersOf(name)}
              </a>
            )}
            <TestCallButton draft={draft} />
          </>
        ),
      })}
    />
  );
}
