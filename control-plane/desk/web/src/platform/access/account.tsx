// Logging in, and one's own account.
import { useState } from "preact/hooks";
import {
  Button,
  Callout,
  Card,
  Command,
  dialog,
  Logo,
  Properties,
  Segmented,
  ThemeSwitch,
  useStore,
} from "ui";
import { asProblem, ONCE } from "ui/query";
import { encode } from "uqr";
import { loadMe, me, request, useQuery } from "../api";
import { Field, Form, FormDialog, type Values } from "../form";
import { chooseLanguage, LANGUAGE_NAMES, language, t } from "../language";
import { Failure, Page, useTitle } from "../page";

const LanguageSwitch = () => (
  <Segmented
    label={t("Language")}
    options={LANGUAGE_NAMES}
    value={language}
    onChange={chooseLanguage}
  />
);

export function Login({ notice }: { notice: string }) {
  const methods = useQuery("GET /auth/methods", {}, ONCE);
  const [needsCode, setNeedsCode] = useState(false);
  useTitle(t("Log in"));
  const logIn = async ({ text }: Values) => {
    await request(
      "POST /auth/password",
      {},
      { email: text("email"), password: text("password"), code: text("code") },
    ).catch((error) => {
      if (asProblem(error).reason === "CODE_REQUIRED") setNeedsCode(true);
      throw error;
    });
    await loadMe();
  };
  return (
    <main class="login">
      <div class="card stack">
        <h1 class="row">
          <Logo />
          Voxmesh Desk
        </h1>
        {notice && (
          <Callout tone="idle" icon="lock">
            {notice}
          </Callout>
        )}
        <Failure error={methods.error} />
        {methods.data?.oidc && (
          <a class="button large" href="/auth/login">
            {t("Log in with single sign-on")}
          </a>
        )}
        <Form submit={t("Log in")} onSubmit={logIn}>
          <Field label={t("E-mail")} name="email" type="email" autocomplete="username" required />
          <Field
            label={t("Password")}
            name="password"
            type="password"
            autocomplete="current-password"
            required
          />
          {needsCode && (
            <Field label={t("Code")} name="code" autocomplete="one-time-code" required />
          )}
        </Form>
        <LanguageSwitch />
      </div>
    </main>
  );
}

const CurrentPassword = () =>
  me.value?.needs_password && (
    <Field
      label={t("Current password")}
      name="current"
      type="password"
      autocomplete="current-password"
      required
    />
  );

export const PasswordDialog = () => (
  <FormDialog
    title={t("Set a password")}
    submit={t("Save")}
    onSubmit={({ text }) =>
      request(
        "PUT /v1/me/password",
        {},
        { current: text("current"), password: text("password") },
      ).then(loadMe)
    }
  >
    <CurrentPassword />
    <Field
      label={t("New password")}
      name="password"
      type="password"
      autocomplete="new-password"
      hint={t("At least 12 characters.")}
      required
    />
  </FormDialog>
);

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

function TotpDialog({ email, removes }: { email: string; removes: boolean }) {
  const [secret] = useState(() =>
    [...crypto.getRandomValues(new Uint8Array(32))]
      .map((byte) => "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"[byte % 32])
      .join(""),
  );
  const save = ({ text }: Values) =>
    request(
      "PUT /v1/me/totp",
      {},
      { current: text("current"), secret: removes ? null : secret, code: text("code") },
    ).then(loadMe);
  return (
    <FormDialog
      title={t("Authenticator app")}
      submit={removes ? t("Remove") : t("Save")}
      isDangerous={removes}
      onSubmit={save}
    >
      {!removes && (
        <>
          <p>{t("Scan this with the app, and enter the code that it shows.")}</p>
          <QrCode
            text={`otpauth://totp/${encodeURIComponent(email)}?secret=${secret}&issuer=Voxmesh`}
          />
          <Command text={secret} />
          <Field label={t("Code")} name="code" autocomplete="one-time-code" required />
        </>
      )}
      <CurrentPassword />
    </FormDialog>
  );
}

export function AccountPage({ onLogOut }: { onLogOut: () => void }) {
  const { user, tenant } = useStore(me) ?? {};
  if (!user) return null;
  const leave = (
    <Button kind="push" icon="exit" onClick={onLogOut}>
      {t("Log out")}
    </Button>
  );
  const login = {
    [t("Password")]: (
      <Button onClick={() => dialog.set(<PasswordDialog />)}>{t("Set a password")}</Button>
    ),
    [t("Authenticator app")]: (
      <Button onClick={() => dialog.set(<TotpDialog email={user.email} removes={user.has_totp} />)}>
        {user.has_totp ? t("Remove") : t("Set up")}
      </Button>
    ),
  };
  return (
    <Page title={t("Account")} tools={leave}>
      <Card title={user.name} icon="user">
        <Properties
          class="details padded account"
          of={{
            [t("E-mail")]: user.email,
            [t("Tenant")]: tenant,
            [t("Skills")]: Object.keys(user.rights.skills).join(", "),
            [t("Language")]: <LanguageSwitch />,
            [t("Theme")]: <ThemeSwitch />,
            ...(user.uses_sso ? { [t("Login")]: t("Single sign-on") } : login),
          }}
        />
      </Card>
    </Page>
  );
}
