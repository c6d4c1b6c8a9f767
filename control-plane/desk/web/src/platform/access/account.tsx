// One's own account.

import { Button, Card, dialog, Properties, ThemeSwitch, useStore } from "ui";
import { ONCE, useAction } from "ui/query";
import { can, loadMe, me, request, useQuery } from "../api";
import { Field, FormDialog } from "../form";
import { t } from "../language";
import { skillName } from "../names";
import { Failure, Page } from "../page";
import { SavedStore } from "../saved";
import { LanguageSwitch } from "./login";
import { Sessions } from "./sessions";
import { CurrentPassword, storeTotp, useTotpForm } from "./totp";

/** Whether single keys are shortcuts in this browser. */
export const shortcutSetting = new SavedStore(localStorage, "shortcuts", { isOn: true });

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
      hint={t("At least 12 characters, such as four unrelated words.")}
      required
    />
  </FormDialog>
);

function TotpDialog({ email }: { email: string }) {
  const { fields, save } = useTotpForm(email);
  return (
    <FormDialog title={t("Authenticator app")} submit={t("Save")} onSubmit={save}>
      {fields}
    </FormDialog>
  );
}

const TotpRemoval = () => (
  <FormDialog
    title={t("Authenticator app")}
    submit={t("Remove")}
    isDangerous
    onSubmit={(values) => storeTotp(values, null)}
  >
    <CurrentPassword />
  </FormDialog>
);

const ShortcutSwitch = () => (
  <label class="row check">
    <input
      type="checkbox"
      checked={useStore(shortcutSetting).isOn}
      onChange={({ currentTarget }) => shortcutSetting.set({ isOn: currentTarget.checked })}
    />
    {t("Use single keys in the inbox. Press ? to list them.")}
  </label>
);

function MailSwitch() {
  const { data } = useQuery("GET /v1/notifications/settings", {}, ONCE);
  const { run, error } = useAction();
  const save = (by_mail: boolean) => request("PUT /v1/notifications/settings", {}, { by_mail });
  return (
    <>
      {data && (
        <label class="row check">
          <input
            type="checkbox"
            name="by_mail"
            defaultChecked={data.by_mail}
            onChange={({ currentTarget }) => run(() => save(currentTarget.checked))}
          />
          {t("Send me an e-mail if they stay unread for ten minutes.")}
        </label>
      )}
      <Failure error={error} />
    </>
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
      <span class="row">
        <Button onClick={() => dialog.set(<TotpDialog email={user.email} />)}>
          {user.has_totp ? t("Replace") : t("Set up")}
        </Button>
        {user.has_totp && (
          <Button onClick={() => dialog.set(<TotpRemoval />)}>{t("Remove")}</Button>
        )}
      </span>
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
            [t("Skills")]: Object.keys(user.rights.skills).map(skillName).join(", "),
            [t("Language")]: <LanguageSwitch />,
            [t("Theme")]: <ThemeSwitch />,
            [t("Notifications")]: can("contacts") && <MailSwitch />,
            [t("Keyboard shortcuts")]: can("conversations") && <ShortcutSwitch />,
            ...(user.uses_sso ? { [t("Login")]: t("Single sign-on") } : login),
          }}
        />
      </Card>
      <Sessions />
    </Page>
  );
}
