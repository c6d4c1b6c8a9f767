// The real widget beside a chat's form, with the values that are not saved yet.
import { useEffect, useRef, useState } from "preact/hooks";
import { Card, Segmented } from "ui";
import { language } from "../../platform/language";
import type { Chat, Period, PreviewReport } from "../../platform/widget-messages";
import { t } from "./language";

type Values = Record<string, unknown>;

const DEFAULT_COLOR = "#3b55d9";

/** Falls back as desk does. */
function inLanguage(text: unknown): string {
  if (typeof text !== "object" || !text) return `${text ?? ""}`;
  const texts = text as Record<string, string>;
  return texts[language] ?? texts.en ?? Object.values(texts)[0] ?? "";
}

/** Chooses the colour of text as desk does: white if that has WCAG's contrast of 4.5. */
function styleOf(wanted: unknown) {
  const color = /^#([\da-f]{3}){1,2}$/i.test(`${wanted}`) ? `${wanted}` : DEFAULT_COLOR;
  const digits = color.length === 4 ? color.replace(/\w/g, "$&$&") : color;
  const luminance = [0.2126, 0.7152, 0.0722].reduce((sum, weight, index) => {
    const share = Number.parseInt(digits.slice(1 + 2 * index, 3 + 2 * index), 16) / 255;
    return sum + weight * (share <= 0.04045 ? share / 12.92 : ((share + 0.055) / 1.055) ** 2.4);
  }, 0);
  return { color, text_color: 1.05 / (luminance + 0.05) >= 4.5 ? "#fff" : "#000" };
}

/** From 9 to 17 on weekdays. */
function exampleHours() {
  const at = (days: number, hour: number) => new Date().setHours(24 * days + hour, 0, 0, 0);
  const periods = [0, 1, 2, 3, 4, 5, 6]
    .filter((days) => new Date(at(days, 9)).getDay() % 6 !== 0)
    .map((days): Period => [at(days, 9), at(days, 17)]);
  const next_opening = periods.find(([start]) => start > Date.now())?.[0] ?? null;
  return { is_closed: true, next_opening, periods };
}

function describe(values: Values, isClosed: boolean): Chat {
  const is_first = values.ask_address === "first";
  const asksWhenAway = !!values.mail_channel && values.ask_address !== "never";
  return {
    version: "",
    title: inLanguage(values.title),
    welcome: inLanguage(values.welcome),
    style: styleOf(values.color),
    logo: /^https?:\/\/.+\/./.test(`${values.logo}`) ? `${values.logo}` : null,
    is_typing: false,
    help_centre: values.help_centre === true,
    file_types: Array.isArray(values.file_types) ? values.file_types : ["*"],
    state: {
      messages: [],
      is_waiting: false,
      is_ongoing: false,
      is_with_bot: false,
      wait_minutes: null,
      rating: null,
      away: isClosed ? exampleHours() : null,
      asks: is_first || (isClosed && asksWhenAway) ? { is_first, needs_name: true } : null,
      email: null,
    },
  };
}

export function WidgetPreview({ values }: { values: Values }) {
  const [hours, setHours] = useState("open");
  const [loads, setLoads] = useState(0);
  const frame = useRef<HTMLIFrameElement>(null);
  const chat = describe(values, hours === "closed");
  const showsHelp = chat.help_centre && hours === "open";
  const post = (report: PreviewReport) =>
    frame.current?.contentWindow?.postMessage(report, location.origin);
  // Typing in the form leaves the screen that the user has chosen in the widget.
  useEffect(() => post({ chat }), [JSON.stringify(chat)]);
  useEffect(() => post({ chat, showsHelp }), [loads, showsHelp, hours]);
  return (
    <Card
      title={t("Preview")}
      tools={
        <Segmented
          label={t("Opening hours")}
          options={{ open: t("While open"), closed: t("While closed") }}
          value={hours}
          onChange={setHours}
        />
      }
    >
      <div class="padded stack tight">
        <iframe
          ref={frame}
          class="widget-preview"
          title={t("Preview")}
          src={`/chat.html#language=${language}`}
          onLoad={() => setLoads(loads + 1)}
        />
        {hours === "closed" && (
          <p class="small muted">
            {t("These hours are an example. Visitors see those of the queue.")}
          </p>
        )}
      </div>
    </Card>
  );
}
