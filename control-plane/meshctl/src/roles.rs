//! `meshctl roles`: who may do what.

use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Subcommand};
use meshctl_client::mesh::Mesh;
use meshctl_client::refusal::Refusal;
use meshctl_client::roles;
use meshctl_client::roles::{describe, fetch, parse};
use meshctl_client::table::{Printer, or_dash};
use meshctl_client::values::Read;
use meshctl_client::write::{Write, options};
use proto::control::access_client::AccessClient;
use proto::control::{
    BindRequest, Binding, DeleteRoleRequest, ExplainRequest, Role, WriteResponse,
};
use serde::Serialize;
use serde_json::json;

#[derive(Subcommand)]
pub(crate) enum Roles {
    /// List roles, bindings and permissions (verbs)
    List(Read),
    /// Print a role
    Get {
        /// Role id
        id: String,
        #[command(flatten)]
        read: Read,
    },
    /// Create or replace a role
    Put {
        /// Role id
        id: String,
        /// Permissions to grant, such as "read,allocate:numbers/de/*"; repeatable
        #[arg(long, required = true, value_name = "VERB,…:RESOURCE,…")]
        grant: Vec<String>,
        /// Free-text description
        #[arg(long, default_value = "", hide_default_value = true)]
        description: String,
        #[command(flatten)]
        write: Write,
    },
    /// Delete a role that has no bindings
    Delete {
        /// Role id
        id: String,
        #[command(flatten)]
        write: Write,
    },
    /// Grant a role to a principal
    Bind(Bind),
    /// Remove a role from a principal
    Unbind(Bind),
    /// Explain whether a principal has a permission; exits 1 if not
    Explain {
        /// Principal, such as "operator/anna"
        principal: String,
        /// Permission, such as "allocate"
        verb: String,
        /// Resource, such as "numbers/de/4930123456"
        resource: String,
    },
}

#[derive(Args)]
pub(crate) struct Bind {
    /// Principal: "operator/anna", "service/portal", "user/anna@example.com", "group/sre", or "operator/*" for all operators
    pub(crate) principal: String,
    /// Role id
    pub(crate) role: String,
    /// Value for {tenant} in the role's patterns
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) tenant: String,
    #[command(flatten)]
    pub(crate) write: Write,
}

pub(crate) async fn run(command: Roles, mesh: &Mesh, printer: &Printer) -> Result<ExitCode> {
    match command {
        Roles::List(read) => list(read, mesh, printer).await?,
        Roles::Get { id, read } => get(&id, read, mesh, printer).await?,
        Roles::Put { id, grant, description, write } => {
            let grants = grant.iter().map(|text| parse(text)).collect::<Result<_>>()?;
            let role = Role { role_id: id.clone(), grants, description, ..Role::default() };
            done(&format!("role {id} stored"), &roles::put(role, &write, mesh).await?, printer)?;
        }
        Roles::Delete { id, write } => {
            let request = DeleteRoleRequest { options: options(&write), role_id: id.clone() };
            let ask =
                async |channel, request| AccessClient::new(channel).delete_role(request).await;
            done(&format!("role {id} deleted"), &mesh.call(request, ask).await?, printer)?;
        }
        Roles::Bind(bind) => {
            let answer = roles::bind(bind.binding(), options(&bind.write), mesh).await?;
            done(&format!("{} has role {}", bind.principal, bind.role), &answer, printer)?;
        }
        Roles::Unbind(bind) => {
            let ask = async |channel, request| AccessClient::new(channel).unbind(request).await;
            let sentence = format!("{} has role {} no more", bind.principal, bind.role);
            let request =
                BindRequest { options: options(&bind.write), binding: Some(bind.binding()) };
            done(&sentence, &mesh.call(request, ask).await?, printer)?;
        }
        Roles::Explain { principal, verb, resource } => {
            let request = ExplainRequest { principal, verb, resource };
            let ask = async |channel, request| AccessClient::new(channel).explain(request).await;
            let answer = mesh.call(request, ask).await?;
            let word = if answer.allowed { "allowed" } else { "denied" };
            let document = json!({ "allowed": answer.allowed, "why": answer.why });
            printer.done(&document, &format!("{word}: {}", answer.why))?;
            return Ok(if answer.allowed { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        }
    }
    Ok(ExitCode::SUCCESS)
}

impl Bind {
    fn binding(&self) -> Binding {
        Binding {
            principal: self.principal.clone(),
            role_id: self.role.clone(),
            tenant: self.tenant.clone(),
            ..Binding::default()
        }
    }
}

fn done(what: &str, answer: &WriteResponse, printer: &Printer) -> Result<()> {
    let revision = answer.header.as_ref().map_or(0, |header| header.revision);
    let sentence = format!("{what} at revision {revision}");
    printer.done(&json!({ "done": what, "revision": revision }), &sentence)
}

#[derive(Serialize)]
struct RoleDoc {
    id: String,
    grants: Vec<String>,
    description: String,
    built_in: bool,
}

#[derive(Serialize)]
struct BindingDoc {
    principal: String,
    role: String,
    tenant: String,
    built_in: bool,
}

impl From<Role> for RoleDoc {
    fn from(role: Role) -> Self {
        Self {
            id: role.role_id,
            grants: role.grants.iter().map(describe).collect(),
            description: role.description,
            built_in: role.built_in,
        }
    }
}

async fn get(id: &str, read: Read, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let found = roles::find(id, read, mesh).await?;
    let role = RoleDoc::from(found.ok_or_else(|| Refusal::not_found("role", id))?);
    let row = vec![role.id.clone(), role.grants.join("  "), or_dash(&role.description)];
    printer.list(&role, &["ROLE", "GRANTS", "DESCRIPTION"], &[row])
}

async fn list(read: Read, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let answer = fetch(read, mesh).await?;
    let roles = answer.roles.into_iter().map(RoleDoc::from);
    let bindings = answer.bindings.into_iter().map(|b| BindingDoc {
        principal: b.principal,
        role: b.role_id,
        tenant: b.tenant,
        built_in: b.built_in,
    });
    let roles = roles.collect::<Vec<_>>();
    let bindings = bindings.collect::<Vec<_>>();
    let mut rows = Vec::new();
    for role in &roles {
        let grants = role.grants.join("  ");
        rows.push(vec!["role".into(), role.id.clone(), grants, or_dash(&role.description)]);
    }
    for binding in &bindings {
        let to = format!("role {}", binding.role);
        let tenant = or_dash(&binding.tenant);
        rows.push(vec!["binding".into(), binding.principal.clone(), to, tenant]);
    }
    for verb in &answer.verbs {
        let (verb, what) = verb.split_once(": ").unwrap_or((verb, ""));
        rows.push(vec!["verb".into(), verb.into(), what.into(), "-".into()]);
    }
    let document = json!({ "roles": roles, "bindings": bindings, "verbs": answer.verbs });
    printer.list(&document, &["WHAT", "NAME", "GRANTS / ROLE / MEANING", "FOR"], &rows)
}
