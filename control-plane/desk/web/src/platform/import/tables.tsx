// What desk has found in a file: its columns, its first numbers, and its problems.

import { type Children, type Columns, Status, Table } from "ui";
import type { Schemas } from "../api";
import { t } from "../language";
import { ServerText } from "../language/server";
import type { Preview } from "./preview";

const PROBLEMS_PER_PAGE = 10;

const Section = ({ title, children }: { title: string; children: Children }) => (
  <section class="stack tight">
    <h3>{title}</h3>
    <div class="card">{children}</div>
  </section>
);

interface ColumnsProps {
  columns: Preview["columns"];
  /** The choices that the preview may not show yet. */
  chosen: Record<number, string>;
  fieldNames: Record<string, string>;
  onChoose: (position: number, field: string) => void;
}

export function ColumnTable({ columns, chosen, fieldNames, onChoose }: ColumnsProps) {
  type Column = Preview["columns"][number];
  const nameOf = ({ heading, position }: Column) => heading || t("Column {0}", position);
  const cells: Columns<Column> = {
    [t("Column")]: (column) => <bdi class="medium">{nameOf(column)}</bdi>,
    [t("First values")]: ({ examples }) =>
      examples.length ? <bdi class="secondary">{examples.join(" · ")}</bdi> : undefined,
    [t("Import as")]: (column) => (
      <select
        class="input"
        name={`column-${column.position}`}
        aria-label={t("Import {0} as", nameOf(column))}
        value={chosen[column.position] ?? column.field}
        onChange={({ currentTarget }) => onChoose(column.position, currentTarget.value)}
      >
        {Object.entries({ ...fieldNames, ignore: t("Do not import") }).map(([field, name]) => (
          <option key={field} value={field}>
            {name}
          </option>
        ))}
      </select>
    ),
  };
  return (
    <Section title={t("Columns")}>
      <Table<Column>
        label={t("Columns")}
        rows={columns}
        id={({ position }) => `${position}`}
        columns={cells}
      />
    </Section>
  );
}

type Numbers = Schemas["PreviewNumbers"];

/** With `blocksAll`, every reading of an unclear number counts. */
export function NumberTable({ numbers, blocksAll }: { numbers: Numbers[]; blocksAll?: boolean }) {
  const describe = ({ read, other_readings }: Numbers) => {
    const taken = blocksAll ? [...read, ...other_readings] : read;
    if (taken.length) return <bdi dir="ltr">{taken.join(", ")}</bdi>;
    return other_readings.length ? (
      <Status tone="warn" word={t("Unclear: {0}", other_readings.join(" / "))} />
    ) : (
      <Status tone="danger" word={t("No number")} />
    );
  };
  const columns: Columns<Numbers> = {
    [t("Line")]: ({ line }) => line,
    [t("In the file")]: ({ written }) => <bdi dir="ltr">{written.join(", ")}</bdi>,
    [t("Read as")]: describe,
  };
  const rows = numbers.filter(({ written }) => written.length);
  return rows.length ? (
    <Section title={t("First numbers")}>
      <Table
        label={t("First numbers")}
        rows={rows}
        id={({ line }) => `${line}`}
        columns={columns}
      />
    </Section>
  ) : null;
}

interface ProblemsProps {
  title: string;
  problems: Schemas["RowProblem"][];
  skipped: number;
}

export function ProblemTable({ title, problems, skipped }: ProblemsProps) {
  const columns: Columns<Schemas["RowProblem"]> = {
    [t("Line")]: ({ line }) => line,
    [t("Problem")]: ({ cause }) => (
      <p class="long lines">
        <ServerText text={cause} />
      </p>
    ),
  };
  const isCut = problems.length < skipped;
  return problems.length ? (
    <Section title={isCut ? t("{0}: the first {1}", title, problems.length) : title}>
      <Table
        label={title}
        rows={problems}
        id={({ line }) => `${line}`}
        columns={columns}
        pageSize={PROBLEMS_PER_PAGE}
      />
    </Section>
  ) : null;
}

export const Notes = ({ notes }: { notes: string[] }) =>
  notes.length ? (
    <section class="stack tight">
      <h3>{t("Notes|remarks")}</h3>
      <ul class="secondary">
        {notes.map((note) => (
          <li key={note}>
            <ServerText text={note} />
          </li>
        ))}
      </ul>
    </section>
  ) : null;
