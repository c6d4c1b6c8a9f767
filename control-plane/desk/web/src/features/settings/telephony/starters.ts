// The menu that a new one begins as. Its prompts are in the callers' languages, and model-translated.
import { asValues, canonical, type Json, type Values, withKey } from "../form/shape";

const KEYS_MAX = 9;

const TRADITIONAL_CHINESE = {
  language: "中文服務請按{0}。",
  queue: "{1}請按{0}。",
  hold: "請稍候。",
  message: "暫時無人接聽，請在提示音後留言。",
};

/** `{0}` is a key, and `{1}` a queue. */
const WORDS: Record<string, Record<"language" | "queue" | "hold" | "message", string>> = {
  en: {
    language: "For English, press {0}.",
    queue: "For {1}, press {0}.",
    hold: "Please hold the line.",
    message: "Nobody can take your call right now. Please leave a message after the tone.",
  },
  de: {
    language: "Für Deutsch drücken Sie die {0}.",
    queue: "Für {1} drücken Sie die {0}.",
    hold: "Bitte bleiben Sie in der Leitung.",
    message: "Wir können Ihren Anruf gerade nicht annehmen. Bitte sprechen Sie nach dem Ton.",
  },
  es: {
    language: "Para español, pulse {0}.",
    queue: "Para {1}, pulse {0}.",
    hold: "Por favor, espere.",
    message: "Ahora no podemos atenderle. Por favor, deje un mensaje después del tono.",
  },
  fr: {
    language: "Pour le français, tapez {0}.",
    queue: "Pour {1}, tapez {0}.",
    hold: "Merci de patienter.",
    message: "Nous ne pouvons pas répondre pour le moment. Laissez un message après le bip.",
  },
  pt: {
    language: "Para português, tecle {0}.",
    queue: "Para {1}, tecle {0}.",
    hold: "Por favor, aguarde.",
    message: "Não podemos atender agora. Deixe uma mensagem após o sinal.",
  },
  zh: {
    language: "中文服务请按{0}。",
    queue: "{1}请按{0}。",
    hold: "请稍候。",
    message: "暂时无人接听，请在提示音后留言。",
  },
  "zh-TW": TRADITIONAL_CHINESE,
  "zh-HK": TRADITIONAL_CHINESE,
};

const QUEUE_LANGUAGES = ["de", "es", "fr", "pt", "zh", "zh-TW", "zh-HK"];
/** The usual names of queues, in the order of those languages. */
const QUEUES: Record<string, string> = {
  support: "den Kundendienst|soporte|l'assistance|suporte|技术支持|技術支援|技術支援",
  service:
    "den Service|atención al cliente|le service client|atendimento|客户服务|客戶服務|客戶服務",
  sales: "den Vertrieb|ventas|le service commercial|vendas|销售咨询|銷售諮詢|銷售查詢",
  billing: "Rechnungen|facturación|la facturation|faturamento|账单查询|帳單查詢|賬單查詢",
  orders: "Bestellungen|pedidos|les commandes|pedidos|订单查询|訂單查詢|訂單查詢",
  returns: "Rücksendungen|devoluciones|les retours|devoluções|退货|退貨|退貨",
  repairs: "Reparaturen|reparaciones|les réparations|reparos|维修|維修|維修",
  reception: "den Empfang|recepción|l'accueil|recepção|前台|總機|接待處",
};

/** Falls back from "pt-BR" to "pt". */
const baseOf = (tag: string) => (WORDS[tag] ? tag : (tag.split("-")[0] ?? tag));

const spoken = (queue: string) => queue.replace(/[-_]/g, " ");

function translateQueue(queue: string, tag: string) {
  const words = Object.entries(QUEUES).find(([name]) => name === queue.toLowerCase())?.[1];
  return words?.split("|")[QUEUE_LANGUAGES.indexOf(baseOf(tag))] ?? spoken(queue);
}

/** Returns a queue's name that the prompts of two languages both have, so one lacks its translation. */
export function findUntranslated(prompts: [string, string], queues: string[]) {
  const names = queues.map(spoken);
  return names.find(
    (name) => !/^\w{0,2}$/.test(name) && prompts.every((text) => text.includes(name)),
  );
}

/** Returns the languages of a new menu for two, of which the first is the user's if it has prompts. */
export const starterLanguages = (own: string): [string, string] =>
  own !== "en" && WORDS[own] ? [own, "en"] : ["en", "es"];

export interface Site {
  /** The first takes callers who press no key. */
  queues: string[];
  /** By id. */
  names?: Record<string, string>;
  calendar?: string;
  voicemail: string;
  /** Where the menu asks for a caller's priority, language and contact. */
  lookup?: string;
}

const keysTo = (steps: string[]) =>
  Object.fromEntries(steps.map((step, index) => [index + 1, step]));

/** It asks for the language, checks the hours and asks for the queue, wherever there is a choice. */
export function starterMenu(
  languages: string[],
  { queues: all, names = {}, calendar, voicemail, lookup }: Site,
): Values {
  const queues = all.slice(0, KEYS_MAX);
  const say = (textOf: (words: (typeof WORDS)[string], index: number, tag: string) => string) =>
    Object.fromEntries(
      languages.flatMap((tag, index) => {
        const words = WORDS[baseOf(tag)];
        return words ? [[tag, textOf(words, index, tag)]] : [];
      }),
    );
  // An id that ends with a hash says less than the queue's key.
  const toQueue = queues.map((queue, at) =>
    /-[\da-f]{8}\b/.test(queue)
      ? `to-${at + 1}`
      : `to-${queue.toLowerCase().replace(/[^a-z\d]+/g, "-")}`,
  );
  const choice = queues.length > 1 ? "choice" : (toQueue[0] ?? "");
  const next = calendar ? "hours" : choice;
  const [, ...others] = languages;
  const offer = (words: string, tag: string) =>
    queues
      .map((queue, at) =>
        words
          .replace("{0}", `${at + 1}`)
          .replace("{1}", () => translateQueue(names[queue] ?? queue, tag)),
      )
      .join(" ");
  const steps: Values = {
    ...(others.length > 0 && {
      language: {
        say: say(({ language }, index) => language.replace("{0}", `${index + 1}`)),
        all_languages: true,
        keys: keysTo([next, ...others.map((tag) => `in-${tag.toLowerCase()}`)]),
        next,
      },
    }),
    ...Object.fromEntries(
      others.map((language) => [`in-${language.toLowerCase()}`, { language, next }]),
    ),
    ...(calendar && { hours: { calendar, next: choice, closed: "voicemail" } }),
    ...(queues.length > 1 && {
      choice: {
        say: say(({ queue }, _, tag) => offer(queue, tag)),
        keys: keysTo(toQueue),
        next: toQueue[0],
      },
    }),
    ...Object.fromEntries(
      queues.map((queue, at) => [
        toQueue[at],
        { say: say(({ hold }) => hold), queue, next: "voicemail" },
      ]),
    ),
    voicemail: { say: say(({ message }) => message), voicemail },
  };
  // Nothing leads to the first step.
  const [first = ""] = Object.keys(steps);
  return { languages, lookup, steps: { start: steps[first], ...withKey(steps, first, undefined) } };
}

/** A menu that is still the starter is made again. Any other loses the prompts of removed languages. */
export function changeLanguages(
  steps: Values,
  before: string[],
  after: string[],
  site: Site,
): Json {
  const isStarter = canonical(steps) === canonical(starterMenu(before, site).steps);
  if (isStarter) return starterMenu(after, site).steps;
  const isRemoved = (tag: string) => before.includes(tag) && !after.includes(tag);
  const keep = (prompts: Json) =>
    prompts && Object.fromEntries(Object.entries(prompts).filter(([tag]) => !isRemoved(tag)));
  const change = (step: Values) =>
    withKey(withKey(step, "say", keep(step.say)), "play", keep(step.play));
  return Object.fromEntries(
    Object.entries(steps).map(([name, step]) => [name, change(asValues(step))]),
  );
}
