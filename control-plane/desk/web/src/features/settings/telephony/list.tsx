// What the lists of queues, calendars and menus share.

import { useEffect } from "preact/hooks";
import { Callout, type Columns } from "ui";
import type { Reply } from "../../../platform/api";
import { ServerText } from "../../../platform/language/server";
import type { Values } from "../form/shape";
import { useTelephony } from "../form/sources";
import { t } from "../language";

type Telephony = Reply<"GET /v1/telephony">;
export type TelephonyObject = Omit<Telephony["objects"][0], "values"> & { values: Values };

export function useTelephonyList() {
  const query = useTelephony();
  // The previous page may have read it long ago.
  useEffect(() => void (query.data && query.refresh()), []);
  const problem = query.data?.problem;
  return {
    query,
    rowsOf: ({ objects }: Telephony) => objects as TelephonyObject[],
    setColumn: (query.data?.objects.some(({ set }) => set)
      ? { [t("Kept in git")]: ({ set }) => set || undefined }
      : {}) as Columns<TelephonyObject>,
    notice: problem && (
      <Callout tone="warn">
        <ServerText text={problem} />
      </Callout>
    ),
  };
}
