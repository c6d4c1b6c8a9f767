//! `meshctl tokens`: join tokens for new hosts. [`api`] has those of the HTTP API.

mod api;

use anyhow::{Result, bail};
use clap::Subcommand;
use meshctl_client::mesh::Mesh;
use meshctl_client::table::{Printer, or_dash};
use meshctl_client::tokens::{self, TokenState};
use meshctl_client::values::Read;
use meshctl_client::write::{Write, options};
use proto::control::CreateTokenRequest;
use serde_json::json;

#[derive(Subcommand)]
pub(crate) enum Tokens {
    /// Create a single-use join token for a POP or control node, or a program's token for the HTTP API
    #[command(after_help = "Examples:
  meshctl tokens create --pop sin1 --region ap
  meshctl tokens create --api terraform --role operator --ttl 90d")]
    Create {
        /// Id of the new POP
        #[arg(long, required_unless_present_any = ["control", "api"], conflicts_with = "control")]
        pop: Option<String>,
        /// Id of the new control node
        #[arg(long, value_name = "NODE")]
        control: Option<u64>,
        /// Region of the host [default: the POP's previous region]
        #[arg(long, default_value = "", hide_default_value = true)]
        region: String,
        #[command(flatten)]
        program: api::Program,
        /// Validity, such as 30m, 12h or 2d [default: 1h, or 90d with --api]
        #[arg(long, value_parser = duration_ms)]
        ttl: Option<u64>,
        /// Reuse the name of a POP that may still be running; using the token revokes that host
        #[arg(long, conflicts_with = "control")]
        replace: bool,
        #[command(flatten)]
        write: Write,
    },
    /// List join tokens, without their secrets
    List {
        /// List API tokens and sessions instead
        #[arg(long)]
        api: bool,
        #[command(flatten)]
        read: Read,
    },
    /// Revoke a join token, API token or session
    Revoke {
        /// Token id, from `tokens list` or `tokens list --api`
        id: String,
        #[command(flatten)]
        write: Write,
    },
}

/// `30s`, `15m`, `1h`, `2d`, in milliseconds.
fn duration_ms(text: &str) -> Result<u64, String> {
    let unit = text.chars().last().unwrap_or_default();
    let seconds = match unit {
        's' => 1,
        'm' => 60,
        'h' => 3_600,
        'd' => 86_400,
        _ => return Err("expected a number followed by s, m, h or d".into()),
    };
    let number = text.trim_end_matches(unit).parse::<u64>();
    let number = number.map_err(|_| "expected a number followed by s, m, h or d".to_owned())?;
    number.checked_mul(seconds * 1_000).ok_or_else(|| "the duration is too long".into())
}

pub(crate) async fn run(command: Tokens, mesh: &Mesh, printer: &Printer) -> Result<()> {
    match command {
        Tokens::Create { program, ttl, write, .. } if program.api.is_some() => {
            api::create(program, ttl, &write, mesh, printer).await
        }
        Tokens::Create { pop, control, region, ttl, replace, write, .. } => {
            let (kind, name) = match (pop, control) {
                (Some(pop), _) => ("pop", pop),
                (None, Some(node)) => ("control", node.to_string()),
                (None, None) => bail!("specify --pop, --control or --api"),
            };
            let request = CreateTokenRequest {
                options: options(&write),
                kind: kind.into(),
                name,
                region,
                ttl_ms: ttl.unwrap_or(tokens::DEFAULT_TTL_MS),
                replace,
                ..CreateTokenRequest::default()
            };
            create(request, mesh, printer).await
        }
        Tokens::List { api: true, read } => api::list(read, mesh, printer).await,
        Tokens::List { api: false, read } => list(read, mesh, printer).await,
        Tokens::Revoke { id, write } => {
            let answer = if api::exists(&id, mesh).await? {
                meshctl_client::api_tokens::revoke(&id, options(&write), mesh).await?
            } else {
                tokens::revoke(&id, &write, mesh).await?
            };
            let revision = answer.header.unwrap_or_default().revision;
            let sentence = format!("token {id} revoked at revision {revision}");
            printer.done(&json!({ "revoked": id, "revision": revision }), &sentence)
        }
    }
}

async fn create(request: CreateTokenRequest, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let program = if request.kind == "pop" { "pop-node" } else { "control-plane" };
    let (made, text) = tokens::create(request, mesh).await?;
    let Some(text) = text else {
        let document = json!({ "kind": made.kind, "name": made.name, "region": made.region });
        let sentence = format!("a token for {}/{} ({})", made.kind, made.name, made.region);
        return printer.done(&document, &sentence);
    };
    let document = json!({
        "id": made.token_id,
        "kind": made.kind,
        "name": made.name,
        "region": made.region,
        "expires_ms": made.expires_ms,
        "token": text,
    });
    let sentence = format!(
        "{program} join {text} --start\n\nRun this on the new machine, as root, once: it makes \
         {}/{} ({}) of it. Whoever has the line can; revoke it with: meshctl tokens revoke {}",
        made.kind, made.name, made.region, made.token_id
    );
    printer.done(&document, &sentence)
}

async fn list(read: Read, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let (tokens, now_ms) = tokens::list(read, mesh).await?;
    let mut documents = Vec::new();
    let mut rows = Vec::new();
    for token in tokens {
        let state = TokenState::of(&token, now_ms);
        let left = token.expires_ms.saturating_sub(now_ms) / 60_000;
        let left = if state == TokenState::Open { format!("{left} min") } else { String::new() };
        rows.push(vec![
            token.token_id.clone(),
            format!("{}/{}", token.kind, token.name),
            token.region.clone(),
            state.name().into(),
            or_dash(left),
            token.created_by.clone(),
        ]);
        documents.push(json!({
            "id": token.token_id,
            "kind": token.kind,
            "name": token.name,
            "region": token.region,
            "state": state.name(),
            "replace": token.replace,
            "expires_ms": token.expires_ms,
            "used_ms": token.used_ms,
            "created_by": token.created_by,
        }));
    }
    printer.list(&documents, &["TOKEN", "FOR", "REGION", "STATE", "LEFT", "MADE BY"], &rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_a_unit() {
        assert_eq!(duration_ms("30m"), Ok(1_800_000));
        assert_eq!(duration_ms("2d"), Ok(172_800_000));
        for bad in ["", "h", "30", "-1h", "1w", "99999999999999999999d"] {
            assert!(duration_ms(bad).is_err(), "{bad}");
        }
    }
}
