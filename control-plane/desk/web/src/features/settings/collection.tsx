// A list of objects of some kinds. `?edit=NAME` opens one of them, and `?new=PRESET` begins one.

import type { ComponentType } from "preact";
import { Card, type Children, type Columns, Empty, Icon, type IconName, Table, url } from "ui";
import type { Query } from "ui/query";
import { useParam } from "ui/router";
import { locale } from "../../platform/language";
import { displayName } from "../../platform/names";
import { Loaded, Page } from "../../platform/page";
import type { Kind } from "./editor/backends";
import { type EditorProps, Editor as PlainEditor } from "./editor/editor";
import { t } from "./language";

export interface Row {
  kind: string;
  name: string;
  text: string;
}

/** Something to begin a new object with. */
export interface Starter
  extends Pick<EditorProps, "kind" | "name" | "proposal" | "preset" | "initial"> {
  id: string;
  title: string;
  icon?: IconName;
}

interface CollectionProps<R, D> {
  title: string;
  kinds: Kind[];
  icon: IconName;
  /** The title and the text of an empty list. */
  empty: [string, string];
  query: Query<D>;
  rowsOf: (data: D) => R[];
  columns: Columns<R>;
  /** Nothing while they load. */
  starters?: Starter[];
  editor?: (kind: Kind, name: string) => Partial<EditorProps>;
  notice?: Children;
  /** In place of the plain editor. */
  Editor?: ComponentType<EditorProps>;
  /** Default: they are sorted by name. */
  isOrdered?: boolean;
}

export const editHref = (kind: string, name: string) => url`?kind=${kind}&edit=${name}`;

export function Collection<R extends Row, D>(props: CollectionProps<R, D>) {
  const { title, kinds, icon, empty, query, starters, Editor = PlainEditor } = props;
  const [edited] = useParam("edit");
  const [editedKind] = useParam("kind");
  const [begun] = useParam("new");
  const href = location.pathname;
  const hrefOf = (kind: string, name: string) => href + editHref(kind, name);
  const kind = kinds.find((it) => it === editedKind) ?? kinds[0];
  const parent = { href, title };
  const starter = starters?.find(({ id }) => id === begun);
  if (edited && kind && starters)
    return (
      <Editor
        key={kind + edited}
        {...{ kind, parent }}
        canDelete
        name={edited}
        {...props.editor?.(kind, edited)}
      />
    );
  if (starter)
    return (
      <Editor
        key={starter.id}
        {...props.editor?.(starter.kind, starter.name)}
        {...starter}
        newTitle={starter.title}
        parent={parent}
        hrefOf={(name) => hrefOf(starter.kind, name)}
      />
    );
  const columns: Columns<R> = {
    [t("Name")]: ({ kind, name }) => (
      <a class="medium" href={hrefOf(kind, name)}>
        {displayName(kind, name)}
      </a>
    ),
    ...props.columns,
  };
  const byName = (left: Row, right: Row) =>
    props.isOrdered
      ? 0
      : displayName(left.kind, left.name).localeCompare(
          displayName(right.kind, right.name),
          locale,
        );
  return (
    <Page title={title}>
      {props.notice}
      <Card title={title}>
        <Loaded query={query}>
          {(data) => (
            <Table
              label={title}
              rows={props
                .rowsOf(data)
                .filter((row) => kinds.some((it) => it === row.kind))
                .sort(byName)}
              id={({ kind, name }) => kind + name}
              columns={columns}
              empty={
                <Empty icon={icon} title={empty[0]}>
                  <p>{empty[1]}</p>
                </Empty>
              }
            />
          )}
        </Loaded>
      </Card>
      {Boolean(starters?.length) && (
        <Card title={t("Add")}>
          <div class="starters padded">
            {starters?.map(({ id, title, icon = "plus" }) => (
              <a key={id} class="button large" href={href + url`?new=${id}`}>
                <Icon name={icon} />
                <span class="truncate">{title}</span>
              </a>
            ))}
          </div>
        </Card>
      )}
    </Page>
  );
}
