import { useState } from "preact/hooks";
import { Button, Card, type Columns, Command, Dialog, dialog, Status } from "ui";
import { LIVE, ONCE, Problem, useAction } from "ui/query";
import { loadMe, request, type Schemas, useQuery } from "../api";
import { Check, Field, FormDialog, openConfirmation, type Values } from "../form";
import { nearMoment } from "../format";
import { isId } from "../ids";
import { LANGUAGE_CODES, t } from "../language";
import { ServerText } from "../language/server";
import { ListTable } from "../list";
import { MEMBER_SKILL, queueName, skillName } from "../names";
import { Failure } from "../page";
import { UserImport } from "./import";

/** Calls are routed by their language without its region. */
const LANGUAGE_SKILLS = LANGUAGE_CODES.flatMap((tag) => (tag.includes("-") ? [] : `lang.${tag}`));

type User = Schemas["User"];
type Role = Schemas["Role"];

const roleNames = (): Record<Role, string> => ({
  agent: t("Agent"),
  supervisor: t("Supervisor"),
  administrator: t("Administrator"),
  privacy_officer: t("Privacy officer"),
});

export const showSecret = (title: string, text: string, secret: string) =>
  dialog.set(
    <Dialog key={secret} title={title}>
      <div class="padded stack">
        <p>{text}</p>
        <Command text={secret} />
      </div>
    </Dialog>,
  );

async function showLink(id: string) {
  const { secret } = await request("POST /v1/users/{id}/link", { id });
  showSecret(
    t("Login link"),
    t("Send this link to the user. It works once, within a day."),
    secret,
  );
}

async function invite({ id, email }: Pick<User, "id" | "email">) {
  await request("POST /v1/users/{id}/invitation", { id });
  dialog.set(
    <Dialog key="invited" title={t("Invitation")}>
      <p class="padded">{t("{0} gets a login link that works for three days.", email)}</p>
    </Dialog>,
  );
}

const useCanMail = () => useQuery("GET /auth/methods", {}, ONCE).data?.mail ?? false;

function LoginDialog({ user }: { user: User }) {
  const canMail = useCanMail();
  const { run, error } = useAction();
  const { id, name } = user;
  const removeTotp = () =>
    openConfirmation(
      t("Remove the authenticator app"),
      t("{0} is logged out. If an app is required, the next login sets up a new one.", name),
      () => request("DELETE /v1/users/{id}/totp", { id }),
      t("Remove"),
    );
  const endSessions = () =>
    openConfirmation(t("End all sessions"), t("{0} is logged out in every browser.", name), () =>
      request("DELETE /v1/users/{id}/sessions", { id }),
    );
  return (
    <Dialog title={name}>
      <div class="padded stack">
        <Button onClick={() => run(() => showLink(id))}>{t("Login link")}</Button>
        {canMail && !user.uses_sso && (
          <Button onClick={() => run(() => invite(user))}>{t("Send an invitation")}</Button>
        )}
        {user.has_totp && <Button onClick={removeTotp}>{t("Remove the authenticator app")}</Button>}
        <Button onClick={endSessions}>{t("End all sessions")}</Button>
        <Failure error={error} />
      </div>
    </Dialog>
  );
}

const isMembership = (skill: string) => skill.startsWith(MEMBER_SKILL);

/** Returns the user's own skills, and then all others. */
function useSkills(levels: Record<string, number>) {
  const { skills = [], queues = [] } = useQuery("GET /v1/centre", {}, LIVE).data ?? {};
  const isInUse = (skill: string) =>
    !isMembership(skill) || queues.some(({ name }) => skill === MEMBER_SKILL + name);
  return [...new Set([...Object.keys(levels), ...skills.filter(isInUse), ...LANGUAGE_SKILLS])];
}

interface SkillsProps {
  levels: Record<string, number>;
  known: string[];
}

function Memberships({ levels, known }: SkillsProps) {
  const skills = known.filter(isMembership);
  if (skills.length === 0) return null;
  return (
    <fieldset class="row wrap">
      <legend>{t("Queues")}</legend>
      {skills.map((skill) => (
        <Check
          key={skill}
          label={queueName(skill.slice(MEMBER_SKILL.length))}
          name={skill}
          checked={skill in levels}
        />
      ))}
    </fieldset>
  );
}

function Skills({ levels, known }: SkillsProps) {
  const [rows, setRows] = useState(
    Object.entries(levels).flatMap(([id, level], key) =>
      isMembership(id) ? [] : { key, name: skillName(id), level },
    ),
  );
  return (
    <fieldset class="stack tight">
      <legend>{t("Skills, with levels from 1 to 100")}</legend>
      <p class="small muted">
        {t(
          "Languages are skills too. A change reaches an agent who is logged in within five minutes.",
        )}
      </p>
      <datalist id="skills">
        {known.map((id) => !isMembership(id) && <option key={id} value={skillName(id)} />)}
      </datalist>
      {rows.map(({ key, name, level }) => (
        <div key={key} class="row skill">
          <input
            class="input"
            name="skill"
            list="skills"
            aria-label={t("Skill")}
            defaultValue={name}
            required
          />
          <input
            class="input"
            name="level"
            type="number"
            min={1}
            max={100}
            aria-label={t("Level")}
            defaultValue={level}
            required
          />
          <Button
            kind="quiet square"
            icon="close"
            label={t("Remove")}
            onClick={() => setRows(rows.filter((row) => row.key !== key))}
          />
        </div>
      ))}
      <div>
        <Button
          icon="plus"
          onClick={() => setRows([...rows, { key: Date.now(), name: "", level: 1 }])}
        >
          {t("Add a skill")}
        </Button>
      </div>
    </fieldset>
  );
}

function UserDialog({ user }: { user?: User }) {
  const canMail = useCanMail() && !user;
  const rights = user?.rights;
  const own = rights?.skills ?? {};
  const known = useSkills(own);
  const findSkill = (name: string) => {
    const id = known.find((id) => skillName(id) === name) ?? name;
    if (known.includes(id) || isId(id)) return id;
    throw new Problem(400, t("There is no skill {0}. Add it under Settings, Skills.", name));
  };
  const roles = Object.entries(roleNames()) as [Role, string][];
  const [chosenRoles, setChosenRoles] = useState<string[]>(rights?.roles ?? []);
  const mayBeConfined = chosenRoles.every((role) => role === "agent" || role === "supervisor");
  const followRoles = ({ currentTarget }: { currentTarget: HTMLFieldSetElement }) => {
    const chosen = [...currentTarget.querySelectorAll<HTMLInputElement>(":checked")];
    setChosenRoles(chosen.map(({ name }) => name));
  };
  const save = async ({ text, list, has, data }: Values) => {
    const levels = data.getAll("level").map(Number);
    const body = {
      name: text("name"),
      email: text("email"),
      version: user?.version,
      sms_anywhere: has("sms_anywhere"),
      is_confined: has("is_confined"),
      rights: {
        roles: roles.map(([role]) => role).filter(has),
        skills: Object.fromEntries([
          ...known.filter((id) => isMembership(id) && has(id)).map((id) => [id, own[id] ?? 1]),
          ...data.getAll("skill").map((name, at) => [findSkill(`${name}`.trim()), levels[at] ?? 1]),
        ]),
        capacity: {
          voice: Number(text("voice")),
          chat: Number(text("chat")),
          email: Number(text("emails")),
        },
        dial: list("dial"),
        is_outsourced: has("is_outsourced"),
        sees_minors: has("sees_minors"),
        is_disabled: has("is_disabled"),
      },
    };
    if (user) return request("PUT /v1/users/{id}", { id: user.id }, body).then(loadMe);
    const { id } = await request("POST /v1/users", {}, body);
    await (has("invites")
      ? invite({ id, email: body.email }).catch(() => showLink(id))
      : showLink(id));
  };
  return (
    <FormDialog
      title={user ? t("Edit the user") : t("New user")}
      submit={t("Save")}
      onSubmit={save}
    >
      <div class="halves">
        <Field label={t("Name|person")} name="name" value={user?.name} required />
        <Field label={t("E-mail")} name="email" type="email" value={user?.email} required />
      </div>
      <fieldset class="row wrap" onChange={followRoles}>
        <legend>{t("Roles")}</legend>
        {roles.map(([role, name]) => (
          <Check
            key={role}
            label={name}
            name={role}
            checked={rights?.roles.includes(role) ?? role === "agent"}
          />
        ))}
      </fieldset>
      <Memberships levels={own} known={known} />
      <Skills levels={own} known={known} />
      <div class="thirds">
        <Field
          label={t("Calls at a time")}
          name="voice"
          type="number"
          value={`${rights?.capacity.voice ?? 1}`}
          required
        />
        <Field
          label={t("Chats at a time")}
          name="chat"
          type="number"
          value={`${rights?.capacity.chat ?? 3}`}
          required
        />
        <Field
          label={t("E-mails at a time")}
          name="emails"
          type="number"
          value={`${rights?.capacity.email ?? 3}`}
          required
        />
      </div>
      <Field
        label={t("May call numbers that begin with")}
        name="dial"
        value={rights?.dial.join(", ")}
        hint={`${t("Answering waiting callers and calling numbers need the agent role.")} ${t("For example: {0}", "+49, +1202")}`}
      />
      <div class="stack tight">
        <Check
          label={t("May send a first SMS to other numbers too")}
          name="sms_anywhere"
          checked={user?.sms_anywhere}
        />
        {(mayBeConfined || user?.is_confined) && (
          <Check
            label={t(
              "Confined: reads only their own queues and work, and queues that need no skill",
            )}
            name="is_confined"
            checked={user?.is_confined}
          />
        )}
        <Check
          label={t("Outsourced: sees pseudonyms in place of names and numbers")}
          name="is_outsourced"
          checked={rights?.is_outsourced}
        />
        <Check
          label={t("May see the data of minors")}
          name="sees_minors"
          checked={rights?.sees_minors}
        />
        <Check label={t("Disabled")} name="is_disabled" checked={rights?.is_disabled} />
        {canMail && <Check label={t("Send an invitation")} name="invites" checked />}
      </div>
    </FormDialog>
  );
}

function Address({ user, failure }: { user: User; failure?: Schemas["MailFailure"] }) {
  if (failure?.address !== user.email) return <>{user.email}</>;
  const purposes: Record<Schemas["MailPurpose"], string> = {
    invitation: t("Invitation"),
    reset: t("Login link"),
    notification: t("Notifications"),
    report: t("Reports"),
  };
  const { status, purpose, problem, created_at } = failure;
  const word = status === "unknown" ? t("Perhaps not sent") : t("Not delivered");
  return (
    <div class="long mail-failure">
      {user.email}
      <span class="row wrap small">
        <Status tone={status === "failed" ? "danger" : "warn"} word={word} />
        <span class="secondary">
          {purposes[purpose]}, {nearMoment(created_at)}
        </span>
      </span>
      <span class="small secondary" dir="auto">
        <ServerText text={problem} />
      </span>
    </div>
  );
}

export function Users() {
  const query = useQuery("GET /v1/users", {});
  const failures = useQuery("GET /v1/mail-failures", {}).data?.items;
  // The dialogs then have it at once.
  useCanMail();
  const login = (user: User) => {
    if (user.rights.is_disabled) return <Status tone="idle" word={t("Disabled")} />;
    if (user.uses_sso) return <Status tone="ok" word={t("Single sign-on")} />;
    if (!user.has_password) return <Status tone="warn" word={t("No password yet")} />;
    return <Status tone="ok" word={user.has_totp ? t("Password and code") : t("Password")} />;
  };
  const columns: Columns<User> = {
    [t("Name|person")]: (user) => <b>{user.name}</b>,
    [t("E-mail")]: (user) => (
      <Address user={user} failure={failures?.find(({ user_id }) => user_id === user.id)} />
    ),
    [t("Roles")]: ({ rights }) => (
      <div class="long">{rights.roles.map((role) => roleNames()[role]).join(", ")}</div>
    ),
    [t("Skills")]: ({ rights }) => {
      const skills = Object.entries(rights.skills).map(([skill, level]) =>
        isMembership(skill) ? skillName(skill) : `${skillName(skill)} ${level}`,
      );
      return skills.length ? <div class="long">{skills.join(", ")}</div> : undefined;
    },
    [t("Login")]: login,
    [`#${t("Action")}`]: (user) => (
      <span class="row end">
        <Button
          disabled={user.rights.is_disabled}
          onClick={() => dialog.set(<LoginDialog user={user} />)}
        >
          {t("Login")}
        </Button>
        <Button onClick={() => dialog.set(<UserDialog user={user} />)}>{t("Edit")}</Button>
      </span>
    ),
  };
  const tools = (
    <>
      <Button icon="save" onClick={() => dialog.set(<UserImport />)}>
        {t("Import")}
      </Button>
      <Button kind="primary" icon="plus" onClick={() => dialog.set(<UserDialog />)}>
        {t("New user")}
      </Button>
    </>
  );
  return (
    <Card title={t("Users")} tools={tools}>
      <ListTable query={query} label={t("Users")} columns={columns} />
    </Card>
  );
}
