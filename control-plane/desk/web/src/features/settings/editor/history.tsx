// The earlier versions of an object, and how two versions differ.

import { useEffect, useState } from "preact/hooks";
import { Button, closeDialog, Dialog, Empty, Scroll, Skeleton } from "ui";
import { ONCE, useAction } from "ui/query";
import { type Schemas, useQuery, useUserNames } from "../../../platform/api";
import { languageName, moment } from "../../../platform/format";
import { displayName } from "../../../platform/names";
import { Failure, Loaded } from "../../../platform/page";
import { referenceName } from "../form/sources";
import { describeWeek } from "../form/times";
import { t } from "../language";
import { diff } from "./diff";
import { type Change, describeChanges, type Subject } from "./differences";
import { convert } from "./draft";

type Revision = Schemas["Revision"];

export function Difference({ before, after }: { before: string; after: string }) {
  const lines = diff(before, after);
  if (lines.length === 0) return <p class="muted">{t("There is no difference.")}</p>;
  return (
    <Scroll label={t("Differences")}>
      <div class="diff mono">
        {lines.map(({ change, text }, index) => {
          if (change === "same") return <div key={index}>{`  ${text}`}</div>;
          return change === "added" ? (
            <ins key={index} class="ok">{`+ ${text}`}</ins>
          ) : (
            <del key={index} class="danger">{`− ${text}`}</del>
          );
        })}
      </div>
    </Scroll>
  );
}

/** Says in words what turns one text into another, above the lines that differ. */
export function Comparison(props: { subject: Subject; before: string; after: string }) {
  const { subject, before, after } = props;
  const [changes, setChanges] = useState<Change[]>();
  useEffect(() => {
    let isCurrent = true;
    setChanges(undefined);
    Promise.all([convert(before), convert(after)])
      .then(([old, now]) =>
        describeChanges(old.values, now.values, subject, {
          t,
          languageName,
          describeWeek,
          nameOf: referenceName,
        }),
      )
      // The lines are shown instead.
      .catch(() => [])
      .then((found) => isCurrent && setChanges(found));
    return () => {
      isCurrent = false;
    };
  }, [before, after]);
  if (!changes) return <Skeleton label={t("Loading")} />;
  if (changes.length === 0) return <Difference before={before} after={after} />;
  return (
    <>
      <ul class="stack tight change-list">
        {changes.map(({ place, sentence }, index) => (
          <li key={index}>
            <b>{place.join(" › ")}</b>
            <p class="secondary">{sentence}</p>
          </li>
        ))}
      </ul>
      <details class="folded">
        <summary>{t("Show as TOML")}</summary>
        <Difference before={before} after={after} />
      </details>
    </>
  );
}

export function useAuthors() {
  const nameOf = useUserNames();
  return ({ author }: Revision) => {
    if (author === "command") return t("Command line");
    if (author.startsWith("token:")) return `token:${displayName("token", author.slice(6))}`;
    return author ? nameOf(author) : t("Outside of desk");
  };
}

interface HistoryProps {
  object: string;
  subject: Subject;
  /** The stored text, which is empty after a deletion. */
  current: string;
  /** Without it, the versions can only be read. */
  restore?: (text: string) => Promise<unknown>;
}

function Versions(props: HistoryProps & { revisions: Revision[] }) {
  const { revisions, subject, current, restore } = props;
  const authorOf = useAuthors();
  const action = useAction();
  const earlier = revisions.find(({ text }) => text !== null && text !== current);
  const [chosen = revisions[0], setChosen] = useState(earlier);
  const text = chosen?.text;
  if (!chosen) return <Empty icon="undo" title={t("It has not been changed yet")} />;
  return (
    <>
      <div class="versions padded">
        <ol class="stack tight">
          {revisions.map((revision) => (
            <li key={revision.number}>
              <button
                type="button"
                aria-pressed={revision === chosen}
                onClick={() => setChosen(revision)}
              >
                <b>{revision.text === null ? t("Deleted") : t("Version {0}", revision.number)}</b>
                <span class="small secondary">
                  {moment(revision.created_at)}, {authorOf(revision)}
                </span>
              </button>
            </li>
          ))}
        </ol>
        <div class="stack">
          <p class="secondary">
            {t("Restoring this version makes these changes. Secrets stay as they are.")}
          </p>
          <Comparison subject={subject} before={current} after={text ?? ""} />
        </div>
      </div>
      {restore && typeof text === "string" && text !== current && (
        <div class="form-footer">
          <Failure error={action.error} />
          <Button
            kind="large primary push"
            icon="undo"
            onClick={() => action.run(() => restore(text).then(closeDialog))}
          >
            {t("Restore this version")}
          </Button>
        </div>
      )}
    </>
  );
}

export const HistoryDialog = (props: HistoryProps) => (
  <Dialog title={t("Versions")}>
    <Loaded query={useQuery("GET /v1/revisions", { object: props.object }, ONCE)}>
      {({ items }) => <Versions {...props} revisions={items} />}
    </Loaded>
  </Dialog>
);
