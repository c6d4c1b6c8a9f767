//! The columns of a file of users, and what a row makes of a user.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, anyhow, ensure};
use desk_platform::access::users::{MEMBER_SKILL_PREFIX, Rights, User, UserInput};
use desk_platform::error::read_email;
use desk_platform::names::Names;
use desk_platform::roles::Role;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::contacts::import::{Field as ContactField, join_name};
use crate::table::import::{ImportField, Row};
use crate::table::values::{Vocabulary, is_blank, letters, read_flag};
use crate::table::{Column, Field};

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum UserField {
    Name,
    FirstName,
    LastName,
    Email,
    Roles,
    Skills,
    Dial,
    Outsourced,
    Active,
    Disabled,
    Ignore,
}

static HEADINGS: [(UserField, Vocabulary); 8] = [
    (UserField::Name, Vocabulary::new("agent agentname mitarbeiter agente 坐席")),
    (UserField::Email, Vocabulary::new("userprincipalname")),
    (UserField::Roles, Vocabulary::new("role roles rolle rollen rol 角色")),
    (
        UserField::Skills,
        Vocabulary::new("skill skills fähigkeiten kenntnisse habilidades compétences 技能"),
    ),
    (UserField::Dial, Vocabulary::new("dial maycall prefixes dialprefixes vorwahlen prefijos")),
    (UserField::Outsourced, Vocabulary::new("outsourced isoutsourced extern externo externe 外包")),
    (
        UserField::Active,
        Vocabulary::new(
            "active isactive enabled accountenabled status aktiv activo estado actif statut 启用 状态",
        ),
    ),
    (
        UserField::Disabled,
        Vocabulary::new(
            "disabled isdisabled suspended inactive deaktiviert gesperrt desactivado désactivé 禁用 停用",
        ),
    ),
];
static ROLES: [(Role, Vocabulary); 4] = [
    (Role::Agent, Vocabulary::new("agent agentin agente 坐席 客服")),
    (Role::Supervisor, Vocabulary::new("supervisor supervisora superviseur teamleiter 主管")),
    (
        Role::Administrator,
        Vocabulary::new("administrator admin administrador administrateur 管理员"),
    ),
    (
        Role::PrivacyOfficer,
        Vocabulary::new("privacyofficer datenschutzbeauftragter responsabledeprivacidad 隐私专员"),
    ),
];
static ACTIVE: Vocabulary = Vocabulary::new("active enabled aktiv activo actif 启用");
static INACTIVE: Vocabulary = Vocabulary::new(
    "inactive disabled deactivated suspended inaktiv deaktiviert gesperrt inactivo desactivado inactif \
     désactivé 禁用 停用",
);

impl Field for UserField {
    const OTHER: Self = Self::Ignore;

    fn of_heading(heading: &str) -> Self {
        let key = letters(heading);
        let own = HEADINGS.iter().find(|(_, words)| words.has(&key));
        match (own, ContactField::of_heading(heading)) {
            (Some((field, _)), _) => *field,
            (_, ContactField::Name) => Self::Name,
            (_, ContactField::FirstName) => Self::FirstName,
            (_, ContactField::LastName) => Self::LastName,
            (_, ContactField::Email) => Self::Email,
            _ => Self::Ignore,
        }
    }

    fn is_key(self) -> bool {
        self == Self::Email
    }
}

impl ImportField for UserField {
    fn is_list(self) -> bool {
        matches!(self, Self::Roles | Self::Skills | Self::Dial)
    }

    fn check_columns(columns: &mut [Column<Self>]) -> Option<&'static str> {
        let missing =
            "no column has e-mail addresses: name one email, or set columns, as in 2=email";
        (!columns.iter().any(|column| column.field.is_key())).then_some(missing)
    }
}

fn get<'a>(row: &Row<'a, UserField>, field: UserField) -> Option<&'a str> {
    row.get(field).filter(|cell| !is_blank(cell))
}

/// Returns `None` if the row leaves the list as it is.
fn read_list<T, C: FromIterator<T>>(
    row: &Row<'_, UserField>,
    field: UserField,
    read: impl Fn(&str) -> Result<T>,
) -> Result<Option<C>> {
    let items = row.all(field).flat_map(|cell| cell.split([';', ',', '|', '\n', '，', '、']));
    let mut items = items.map(str::trim).filter(|item| !is_blank(item)).peekable();
    items.peek().is_some().then(|| items.map(read).collect()).transpose()
}

fn read_role(text: &str) -> Result<Role> {
    let role = ROLES.iter().find(|(_, words)| words.has(&letters(text)));
    role.map(|(role, _)| *role).with_context(|| {
        format!("the role {text:.50} must be agent, supervisor, administrator or privacy officer")
    })
}

/// A space does not separate the level, because `Tier 2` would become the skill `Tier`.
fn read_skill(text: &str, names: &Names) -> Result<(String, u32)> {
    let (name, level) = text.split_once([':', '：', '=']).unwrap_or((text, "1"));
    let level = level.trim().parse().ok();
    let level = level.with_context(|| format!("the skill {text:.50} must be like billing:80"))?;
    let name = name.trim();
    let mut ids = names.find_ids(name);
    let id = ids.next().unwrap_or(name);
    ensure!(ids.next().is_none(), "several skills have had the name {name:.50}: write the id");
    ensure!(id.is_ascii(), "there is no skill {name:.50}: add it under Settings, Skills");
    Ok((id.to_owned(), level))
}

/// Keeps the user's queues unless the row names one, because the pages do not show them as skills.
fn read_skills(
    row: &Row<'_, UserField>,
    old: BTreeMap<String, u32>,
    names: &Names,
) -> Result<BTreeMap<String, u32>> {
    let given: Option<BTreeMap<String, u32>> =
        read_list(row, UserField::Skills, |text| read_skill(text, names))?;
    let Some(mut skills) = given else { return Ok(old) };
    if !skills.keys().any(|skill| skill.starts_with(MEMBER_SKILL_PREFIX)) {
        skills.extend(old.into_iter().filter(|(skill, _)| skill.starts_with(MEMBER_SKILL_PREFIX)));
    }
    Ok(skills)
}

fn read_switch(row: &Row<'_, UserField>, field: UserField, name: &str) -> Result<Option<bool>> {
    let read = |cell: &str| {
        let key = letters(cell);
        let is_active = ACTIVE.has(&key).then_some(true).or(INACTIVE.has(&key).then_some(false));
        let of_word = match field {
            UserField::Active => is_active,
            UserField::Disabled => is_active.map(|is_active| !is_active),
            _ => None,
        };
        read_flag(cell).or(of_word).with_context(|| format!("{name} must be yes or no"))
    };
    get(row, field).map(read).transpose()
}

pub(super) fn read_address(row: &Row<'_, UserField>) -> Result<String> {
    read_email("email", get(row, UserField::Email).context("it has no e-mail address")?)
}

pub(super) fn read_user(
    row: &mut Row<'_, UserField>,
    email: String,
    stored: Option<&User>,
    skills: &Names,
) -> Result<UserInput> {
    let [whole, first, last] = [UserField::Name, UserField::FirstName, UserField::LastName]
        .map(|field| row.get(field).unwrap_or_default());
    let name = match (join_name(whole, first, last), stored) {
        ((_, false), Some(user)) => user.name.clone(),
        ((name, _), _) => name,
    };
    ensure!(!name.is_empty(), "it has no name");
    let old = stored.map_or_else(
        || Rights { roles: [Role::Agent].into(), ..Rights::default() },
        |user| user.rights.clone(),
    );
    let read_prefix = |text: &str| Ok(text.replace(['\'', ' '], ""));
    let is_inactive = read_switch(row, UserField::Active, "active")?.map(|is_active| !is_active);
    let is_disabled = read_switch(row, UserField::Disabled, "disabled")?.max(is_inactive);
    let is_outsourced = read_switch(row, UserField::Outsourced, "outsourced")?;
    let rights = Rights {
        roles: read_list(row, UserField::Roles, read_role)?.unwrap_or_else(|| old.roles.clone()),
        skills: read_skills(row, old.skills, skills)?,
        dial: read_list(row, UserField::Dial, read_prefix)?.unwrap_or(old.dial),
        is_outsourced: is_outsourced.unwrap_or(old.is_outsourced),
        is_disabled: is_disabled.unwrap_or(old.is_disabled),
        capacity: old.capacity,
        sees_minors: old.sees_minors,
    };
    let is_known = stored.is_some();
    let notes = [
        (is_known && rights.roles != old.roles, "the roles of an existing user change"),
        (is_known && rights.is_disabled && !old.is_disabled, "an existing user is disabled"),
        (old.is_disabled && !rights.is_disabled, "a disabled user is enabled again"),
        (!is_known && rights.is_administrator(), "a new user becomes an administrator"),
    ];
    row.notes.extend(notes.into_iter().filter_map(|(applies, note)| applies.then_some(note)));
    let user =
        UserInput { email, name, rights, sms_anywhere: None, is_confined: None, version: None };
    user.check().map_err(|error| anyhow!(error.to_string().replace("rights.", "")))?;
    stored.map_or(Ok(()), |stored| user.check_confinement(stored))?;
    Ok(user)
}
