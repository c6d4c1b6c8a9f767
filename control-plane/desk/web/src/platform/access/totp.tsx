// Setting up an authenticator app.
import { useEffect, useRef, useState } from "preact/hooks";
import { Command } from "ui";
import { encode } from "uqr";
import { loadMe, me, request } from "../api";
import { Field, type Values } from "../form";
import { t } from "../language";

export const CurrentPassword = () =>
  me.value?.needs_password && (
    <Field
      label={t("Current password")}
      name="current"
      type="password"
      autocomplete="current-password"
      required
    />
  );

export function CodeField() {
  const box = useRef<HTMLDivElement>(null);
  useEffect(() => box.current?.querySelector("input")?.focus(), []);
  return (
    <div ref={box}>
      <Field
        label={t("Code")}
        name="code"
        autocomplete="one-time-code"
        hint={t("The six digits in your authenticator app.")}
        required
      />
    </div>
  );
}

function QrCode({ text }: { text: string }) {
  const { data, size } = encode(text, { border: 3 });
  const path = data.flatMap((row, y) =>
    row.map((isDark, x) => (isDark ? `M${x} ${y}h1v1h-1z` : "")),
  );
  return (
    <svg class="qr" viewBox={`0 0 ${size} ${size}`} role="img" aria-label={t("QR code")}>
      <path d={path.join("")} />
    </svg>
  );
}

export const storeTotp = ({ text }: Values, secret: string | null) =>
  request("PUT /v1/me/totp", {}, { current: text("current"), secret, code: text("code") }).then(
    loadMe,
  );

export function useTotpForm(email: string) {
  const [secret] = useState(() =>
    [...crypto.getRandomValues(new Uint8Array(32))]
      .map((byte) => "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"[byte % 32])
      .join(""),
  );
  const fields = (
    <>
      <p>{t("Scan this with the app, and enter the code that it shows.")}</p>
      <QrCode
        text={`otpauth://totp/${encodeURIComponent(email)}?secret=${secret}&issuer=Voxmesh`}
      />
      <Command text={secret} />
      <CodeField />
      <CurrentPassword />
    </>
  );
  return { fields, save: (values: Values) => storeTotp(values, secret) };
}
