// Asks desk how it would read a file, whenever the file or an option changes.
import { useEffect, useState } from "preact/hooks";
import { asProblem, type Problem } from "ui/query";
import type { Operations } from "../../schema";
import { type Reply, request } from "../api";

export type PreviewOperation = {
  [K in keyof Operations]: Reply<K> extends { heading_row: unknown } ? K : never;
}[keyof Operations];
export type Preview = Reply<PreviewOperation>;

/** As text, because a request leaves out the values `false` and 0. An empty one is detected. */
export interface Options {
  country?: string;
  without_plus?: string;
  encoding?: string;
  sheet?: string;
  skip_hidden?: string;
  heading_row?: string;
  /** Fields by the position of their column. */
  columns?: Record<number, string>;
}

export function toQuery({ columns = {}, ...rest }: Options): object {
  const entries = Object.entries(columns).map(([position, field]) => `${position}=${field}`);
  return { ...rest, columns: entries.join(",") };
}

interface Answer {
  file: File;
  options: Options;
  preview?: Preview;
  error?: Problem;
}

/** The last answer for a file stays until the next, so that the controls keep the focus. */
export function usePreview(operation: PreviewOperation, file: File | undefined, options: Options) {
  const [answer, setAnswer] = useState<Answer>();
  useEffect(() => {
    if (!file) return;
    const abort = new AbortController();
    request(operation, toQuery(options), file, abort.signal)
      .then(
        (preview) => ({ preview }),
        (error) => ({ error: asProblem(error) }),
      )
      .then((result) => abort.signal.aborted || setAnswer({ file, options, ...result }));
    return () => abort.abort();
  }, [file, options]);
  const own = answer?.file === file ? answer : undefined;
  return { preview: own?.preview, error: own?.error, isCurrent: own?.options === options };
}
