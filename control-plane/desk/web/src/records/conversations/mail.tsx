// The parts of a conversation that only e-mail has.
import { h } from "preact";
import { useMemo, useState } from "preact/hooks";
import { Callout, type Children, Icon, Status, useSettled } from "ui";
import { ONCE } from "ui/query";
import { type Schemas, useQuery } from "../../platform/api";
import { isComposing } from "../../platform/keys";
import { t } from "../../platform/language";
import { Linked } from "../../platform/linked";
import { Failure } from "../../platform/page";
import { splitQuotations } from "./quotations";

type Headers = Schemas["MailHeaders"];
type Field = "to" | "cc" | "bcc";
type Recipients = Partial<Record<Field, string[]>>;

const FIELDS: Field[] = ["to", "cc", "bcc"];
const fieldNames = () => ({ to: t("To (recipients)"), cc: t("Cc"), bcc: t("Bcc") });
const TAGS = /^(p|br|hr|em|strong|code|pre|blockquote|ul|ol|li)$/;

/** desk has made this HTML safe. Copying only known elements keeps a mistake there from running here. */
function copyNode(node: Node): Children {
  if (!(node instanceof Element)) return node.nodeType === Node.TEXT_NODE ? node.textContent : null;
  const children = [...node.childNodes].map(copyNode);
  const href = node.getAttribute("href") ?? "";
  if (/^(https?|mailto):/i.test(href))
    return h("a", { href, target: "_blank", rel: "noreferrer" }, children);
  if (/^h\d$/.test(node.localName)) return h("p", null, h("strong", null, children));
  const start = node.getAttribute("start") ?? undefined;
  return TAGS.test(node.localName) ? h(node.localName, { start }, children) : children;
}

function Formatted({ html }: { html: string }) {
  const copy = () => copyNode(new DOMParser().parseFromString(html, "text/html").body);
  return (
    <div class="formatted" dir="auto">
      {useMemo(copy, [html])}
    </div>
  );
}

/** The preview of a reply. */
export function Markdown({ text }: { text: string }) {
  const settled = useSettled(text.trim());
  const { data, error } = useQuery("POST /v1/mail-previews", settled ? {} : null, ONCE, {
    text: settled,
  });
  return error ? <Failure error={error} /> : <Formatted html={data?.html ?? ""} />;
}

const Lines = ({ text }: { text: string }) => (
  <p class="lines" dir="auto">
    <Linked text={text} />
  </p>
);

function Quotation({ text }: { text: string }) {
  const [isOpen, setOpen] = useState(false);
  return (
    <div class="quotation">
      <button type="button" class="chip" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        <Icon name="more" kind="small" />
        {isOpen ? t("Hide quoted text") : t("Show quoted text")}
      </button>
      {isOpen && <Lines text={text} />}
    </div>
  );
}

function Envelope({ headers }: { headers: Headers }) {
  const names = fieldNames();
  const { from, via, reply_to, authentication } = headers;
  const named = (address: string) =>
    headers.names?.[address] ? `${headers.names[address]} <${address}>` : address;
  const entries: [string, string | null | undefined][] = [
    [t("Sender"), from?.address],
    [t("Sent through"), via],
    ...FIELDS.map((field): [string, string] => [
      names[field],
      headers[field].map(named).join(", "),
    ]),
  ];
  return (
    <>
      <p class="envelope small muted">
        {entries
          .filter(([, addresses]) => addresses)
          .map(([name, addresses]) => (
            <span key={name}>
              {name} <bdi class="secondary">{addresses}</bdi>{" "}
            </span>
          ))}
        {authentication === "verified" && <Status tone="ok" word={t("Verified sender")} />}
        {authentication === "unverified" && <Status tone="idle" word={t("Not verified")} />}
      </p>
      {authentication === "failed" && (
        <Callout tone="warn">
          {t("The sender may be forged: this e-mail has failed its domain's check (DMARC).")}
        </Callout>
      )}
      {reply_to && (
        <Callout tone="warn">
          {t("It asks for replies at {0}, who gets one only if you add that address.", reply_to)}
        </Callout>
      )}
    </>
  );
}

export function MailMessage({ message }: { message: Schemas["MessageView"] }) {
  const { mail, text, kind } = message;
  const split = () => (kind === "inbound" ? splitQuotations(text) : [{ text, isQuoted: false }]);
  const parts = useMemo(split, [text, kind]).filter((part) => part.text);
  return (
    <div class="mail">
      {mail && <Envelope headers={mail} />}
      {mail?.subject && (
        <p class="lines" dir="auto">
          <span class="muted">{t("Subject")}</span> <Linked text={mail.subject} />
        </p>
      )}
      {mail?.html ? (
        <Formatted html={mail.html} />
      ) : (
        <>
          {parts.map((part, index) =>
            h(part.isQuoted ? Quotation : Lines, { key: index, text: part.text }),
          )}
          {mail?.signature && <p class="lines small muted">{mail.signature}</p>}
        </>
      )}
    </div>
  );
}

/** Takes the addresses out of a pasted list such as `Ana <ana@example.org>, ben@example.org`. */
function readAddresses(text: string) {
  const found = text.match(/[^\s<>,;，；"]+@[^\s<>,;，；"]+/g) ?? [text.trim()];
  return found.filter(Boolean).map((address) => address.toLowerCase());
}

function AddressList(props: {
  name: string;
  addresses: string[];
  onAdd: (addresses: string[]) => void;
  onRemove: (address: string) => void;
}) {
  const add = (input: HTMLInputElement) => {
    const addresses = readAddresses(input.value);
    input.value = "";
    if (addresses.length > 0) props.onAdd(addresses);
  };
  return (
    <span class="addresses">
      <span class="muted">{props.name}</span>
      {props.addresses.map((address) => (
        <button
          key={address}
          type="button"
          class={`chip ${address.includes("@") ? "" : "danger"}`}
          aria-label={t("Remove {0}", address)}
          onClick={({ currentTarget }) => {
            currentTarget.parentElement?.querySelector("input")?.focus();
            props.onRemove(address);
          }}
        >
          <bdi class="truncate">{address}</bdi>
          <Icon name="close" kind="small" />
        </button>
      ))}
      <input
        aria-label={props.name}
        inputMode="email"
        autocomplete="off"
        onBlur={({ currentTarget }) => add(currentTarget)}
        onKeyDown={(event) => {
          if (isComposing(event) || !["Enter", ",", ";"].includes(event.key)) return;
          event.preventDefault();
          event.stopPropagation();
          add(event.currentTarget);
        }}
      />
    </span>
  );
}

/** `value` is null until the agent has changed the default recipients. */
export function RecipientFields(props: {
  mail: Schemas["MailView"];
  value: Recipients | null | undefined;
  onChange: (value: Record<Field, string[]>) => void;
}) {
  const { recipients, others, may_edit } = props.mail;
  const [wantsBcc, setWantsBcc] = useState(false);
  if (!may_edit) return null;
  const { to = [], cc = [], bcc = [] } = props.value ?? recipients;
  const lists = { to, cc, bcc };
  const without = (removed: string[]) => {
    const keep = (list: string[]) => list.filter((address) => !removed.includes(address));
    return { to: keep(to), cc: keep(cc), bcc: keep(bcc) };
  };
  const add = (field: Field, added: string[]) => {
    const rest = without(added);
    props.onChange({ ...rest, [field]: [...new Set([...rest[field], ...added])] });
  };
  const chosen = [...to, ...cc, ...bcc];
  const offered = [...recipients.to, ...recipients.cc, ...others].filter(
    (address) => !chosen.includes(address),
  );
  const showsBcc = wantsBcc || bcc.length > 0;
  return (
    <div class="recipients small">
      {FIELDS.filter((field) => field !== "bcc" || showsBcc).map((field) => (
        <AddressList
          key={field}
          name={fieldNames()[field]}
          addresses={lists[field]}
          onAdd={(added) => add(field, added)}
          onRemove={(address) => props.onChange(without([address]))}
        />
      ))}
      {!showsBcc && (
        <button type="button" class="button link" onClick={() => setWantsBcc(true)}>
          {t("Bcc")}
        </button>
      )}
      {offered.length > 0 && (
        <span class="addresses offered">
          <span class="muted">{t("Not included")}</span>
          {offered.map((address) => (
            <button
              key={address}
              type="button"
              class="chip"
              aria-label={t("Add {0}", address)}
              onClick={() => add(to.length > 0 ? "cc" : "to", [address])}
            >
              <Icon name="plus" kind="small" />
              <bdi class="truncate">{address}</bdi>
            </button>
          ))}
        </span>
      )}
    </div>
  );
}
