//! `meshctl phones`: accounts, and who is registered.

mod list;
pub(crate) mod tokens;

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Subcommand;
use meshctl_client::mesh::Mesh;
use meshctl_client::phones::KeyFile;
use meshctl_client::table::{Printer, or_dash};
use meshctl_client::write::Write;
use meshctl_client::{review, survey, trunks};
use proto::control::{PhoneKind, Trunk};
use proto::e164::E164;
use proto::profile::phone;
use serde_json::json;

use self::tokens::UserTokens;

/// Omits look-alike characters, since passwords are typed into phones. Twenty give 100 bits.
const ALPHABET: &[u8; 32] = b"abcdefghijkmnpqrstuvwxyz23456789";
const PASSWORD_CHARS: usize = 20;

#[derive(Subcommand)]
pub(crate) enum Phones {
    /// Create a SIP account or a browser trunk, and print the settings for the device
    ///
    /// An account is a trunk: route calls to it with `routes put`, and change it with `trunks set`.
    #[command(
        after_help = "Examples:\n  meshctl phones create desk-21 --pop fra1 --pop ams1 --number +493023125021\n  \
        meshctl phones create office --pbx --pop fra1 --pop ams1 --number +493023126000 --extension-digits 3\n  \
        meshctl phones create acme-web --browser --signing-key acme-web.key --pop fra1,ams1"
    )]
    #[command(alias = "add")]
    Create(CreateAccount),
    /// List accounts, their registered devices and their last failed login
    List {
        /// Only this account
        account: Option<String>,
        /// Include accounts without a registered device in JSON output, as the table does
        #[arg(long)]
        all: bool,
    },
    /// Delete a SIP account that no route or number uses
    Delete {
        /// Account name
        name: String,
        #[command(flatten)]
        write: Write,
    },
    /// Login tokens for the users of a browser trunk
    #[command(subcommand)]
    Tokens(UserTokens),
}

#[derive(clap::Args)]
pub(crate) struct CreateAccount {
    /// Account name and SIP username: a-z, 0-9 and '-'
    name: String,
    /// Home POP of the account; name two for failover
    #[arg(long, required = true, value_delimiter = ',')]
    pop: Vec<String>,
    /// The device is a PBX: calls to it carry the called number
    #[arg(long)]
    pbx: bool,
    /// The devices are web pages of many users, who log in with tokens
    #[arg(long, requires = "signing_key", conflicts_with_all = ["pbx", "password"])]
    browser: bool,
    /// File of the private key that signs the tokens; it is created unless it exists
    #[arg(long, value_name = "FILE", requires = "browser")]
    signing_key: Option<PathBuf>,
    /// Caller ID, which also sets the country for national dialing [default: any caller ID is allowed,
    /// and a browser has none]
    #[arg(long)]
    number: Option<String>,
    /// How many final digits of the number form an extension that can be dialed alone; a PBX may present any
    /// of them
    #[arg(long, requires = "number", value_parser = clap::value_parser!(u8).range(1..=8))]
    extension_digits: Option<u8>,
    /// SIP password [default: random]
    #[arg(long)]
    password: Option<String>,
    /// Any other setting from `trunks options`
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    #[command(flatten)]
    write: Write,
}

pub(crate) async fn run(command: Phones, mesh: &Mesh, printer: &Printer) -> Result<()> {
    match command {
        Phones::Create(args) => create(&args, mesh, printer).await,
        Phones::List { account, all } => {
            list::run(&account.unwrap_or_default(), all, mesh, printer).await
        }
        Phones::Tokens(command) => tokens::run(&command, printer),
        Phones::Delete { name, write } => {
            ensure_account(&trunks::fetch(&name, mesh).await?)?;
            crate::trunks::delete("account", &name, &write, mesh, printer).await
        }
    }
}

/// Accounts and carrier trunks share their names, so a typo must not delete a carrier.
fn ensure_account(trunk: &Trunk) -> Result<()> {
    let name = &trunk.trunk_id;
    ensure!(
        phone::is_phone(trunk),
        "{name} is a trunk, not a SIP account: use `meshctl trunks delete {name}`"
    );
    Ok(())
}

impl CreateAccount {
    fn with_password(&self) -> Result<Trunk> {
        let letters = meshctl_client::tokens::random()?
            .into_iter()
            .filter_map(|byte| ALPHABET.get(usize::from(byte % 32)));
        let random: String =
            letters.take(PASSWORD_CHARS).map(|letter| char::from(*letter)).collect();
        let password = self.password.as_ref().unwrap_or(&random);
        ensure!(!password.is_empty(), "--password is empty: omit it to generate a random one");
        let kind = if self.pbx { PhoneKind::Pbx } else { PhoneKind::Desk };
        Ok(phone::account(&self.name, kind, password, self.pop.clone()))
    }

    fn to_account(&self, key: Option<&KeyFile>) -> Result<Trunk> {
        let mut account = match key {
            Some(file) => phone::browser_trunk(&self.name, file.public_key(), self.pop.clone()),
            None => self.with_password()?,
        };
        if let Some(text) = &self.number {
            let number = E164::parse(text).map_err(|error| anyhow::anyhow!("--number {error}"))?;
            let digits = self.extension_digits.unwrap_or(0);
            let base = text.get(..text.len().saturating_sub(digits.into())).unwrap_or_default();
            let country =
                Some(number.country().to_uppercase()).filter(|country| country.len() == 2);
            account.default_region = country.unwrap_or_default();
            let profile = account.profile.get_or_insert_default();
            let identity = profile.identity.get_or_insert_default();
            identity.default_caller.clone_from(text);
            identity.allowed_callers = vec![if self.pbx { base.to_owned() } else { text.clone() }];
            if digits > 0 {
                let numbers = profile.numbers.get_or_insert_default();
                numbers.extension_base = base.to_owned();
                numbers.extension_digits = digits.into();
            }
        }
        trunks::set::apply(&mut account, &trunks::set::normalize(&self.set)?)?;
        Ok(account)
    }
}

/// A plain WebSocket listener is on loopback, where browsers reach it through the host's proxy.
fn public_addresses(pop: proto::control::Pop) -> Vec<String> {
    let proxied = pop.web_url.strip_prefix("http").map(|rest| rest.replacen("://", ":", 1));
    let public = |address: String| match &proxied {
        Some(rest) if address.starts_with("ws:") => format!("ws{rest}/sip"),
        _ => address,
    };
    pop.phone_addresses.into_iter().map(public).collect()
}

async fn create(args: &CreateAccount, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let name = &args.name;
    let key = args.signing_key.as_deref().map(KeyFile::read_or_generate).transpose()?;
    let account = args.to_account(key.as_ref())?;
    // Permission to write trunks does not imply permission to list POPs.
    let pops = survey::members(mesh)
        .await
        .unwrap_or_default()
        .pops
        .into_iter()
        .filter_map(|entry| entry.pop);
    let servers: Vec<String> = pops
        .filter(|pop| args.pop.contains(&pop.pop_id))
        .flat_map(public_addresses)
        .filter(|address| phone::is_websocket(address) == args.browser)
        .collect();
    let password = account.inbound_auth.clone().unwrap_or_default().password;
    let (revision, warnings) =
        meshctl_client::phones::create(account, key.as_ref(), &args.write, mesh).await?;
    let warnings = review::print_warnings(warnings, printer);
    if let Some(key) = &key {
        let urls: Vec<String> = servers.iter().map(|at| at.replacen(':', "://", 1)).collect();
        let file = key.path.display();
        let words = format!(
            "browser trunk {name} stored at revision {revision}\nkey       {file}\nservers   {}",
            or_dash(urls.join(" "))
        );
        printer.hint(&format!(
            "pages must name each server as its certificate does, and need a token: meshctl phones \
             tokens create {name} --signing-key {file} --user USER"
        ));
        let document = json!({
            "trunk": name, "public_key": key.public_key(), "servers": urls, "revision": revision,
            "warnings": warnings,
        });
        return printer.done(&document, &words);
    }
    let words = format!(
        "account {name} stored at revision {revision}\nuser      {name}\npassword  {password}\nservers   {}",
        or_dash(servers.join(" "))
    );
    if let Some(number) = &args.number {
        let shared = if args.pbx { args.extension_digits.unwrap_or(0) } else { 0 };
        let prefix = number.get(..number.len().saturating_sub(shared.into())).unwrap_or_default();
        printer.hint(&format!(
            "calls to {number} reach this account only if a route or an allocated number leads to \
             it: meshctl routes put {name} --prefix {prefix} --to {name}"
        ));
    }
    let document = json!({
        "user": name, "password": password, "servers": servers, "revision": revision, "warnings": warnings,
    });
    printer.done(&document, &words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delete_accepts_only_accounts() {
        for kind in [PhoneKind::Desk, PhoneKind::Pbx] {
            ensure_account(&phone::account("a", kind, "p", Vec::new())).unwrap();
        }
        let carrier = Trunk { trunk_id: "telco".into(), ..Trunk::default() };
        assert!(ensure_account(&carrier).unwrap_err().to_string().contains("trunks delete telco"));
    }
}
