//! The flags of `meshctl up`, and how they change the stored settings.

use meshctl_client::text::confirm;
use std::io::{self, IsTerminal as _};
use std::net::IpAddr;
use std::path::{PathBuf, absolute};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use clap::{Args, ValueEnum as _};
use mesh_identity::first::public_address;
use meshctl_client::values::{country, label};

use crate::config::{Certificate, Detected, Host, LETS_ENCRYPT, Layout, Port, Role, Settings};
use crate::notifications::receiver::email;

const ADDRESSES: &str = "Addresses";
const CERTIFICATE: &str = "Certificate for browsers";
const SITE: &str = "Site (see `meshctl docs capacity`)";
const PAIR: &str = "Active/standby pair (see `meshctl docs hosts`)";
const NAMES: &str = "Names, which cannot change later";

#[derive(Args)]
#[command(after_help = "Examples:
  meshctl up --name voice.example.com --admin you@example.com    on a server, as root
  meshctl up --sip-only --region eu --id fra1                    the same, for SIP trunks alone
  meshctl up --dir voxmesh --admin you@example.com               on this computer, until Ctrl-C

Flags are stored in host.toml, so a later run needs only those that change. It restarts only the services
whose configuration it changes, and keeps your edits. Without flags, it also adopts a host from `meshctl setup`.
See `meshctl docs tutorial`.")]
pub struct Up {
    /// DNS name or IP address at which browsers reach this host [default with --dir: localhost]
    #[arg(long, value_parser = name)]
    name: Option<String>,
    /// DNS name that leads to this host alone, if --name leads to several
    #[arg(long, value_name = "NAME", value_parser = name)]
    host_name: Option<String>,
    /// E-mail address of the first administrator
    #[arg(long, value_name = "EMAIL", value_parser = email)]
    admin: Option<String>,
    /// The agents' country, such as DE, for national and emergency numbers
    #[arg(long, value_parser = country)]
    country: Option<String>,
    /// Run only a control node and a POP, for SIP trunks without a contact centre
    #[arg(long, conflicts_with_all = ["name", "admin"])]
    sip_only: bool,
    /// Keep all files in DIR and run in the foreground, without root or systemd
    #[arg(long, value_name = "DIR")]
    pub(super) dir: Option<PathBuf>,
    /// Check the host and show what would change, without changing anything
    #[arg(long)]
    pub(super) dry_run: bool,

    /// Local address for calls [default: that of the default route]
    #[arg(long, value_name = "IP", value_parser = public_address, help_heading = ADDRESSES)]
    address: Option<IpAddr>,
    /// Address at which others reach this host, behind NAT or in a container [default: that of --name]
    #[arg(long, value_name = "IP", value_parser = public_address, help_heading = ADDRESSES)]
    public: Option<IpAddr>,
    /// Another port for a listener, such as web=8001 or sip=5080; repeatable
    #[arg(long = "port", value_name = "NAME=PORT", value_parser = port, help_heading = ADDRESSES)]
    ports: Vec<(Port, u16)>,

    /// Order the certificate from this ACME directory [default: Let's Encrypt]
    #[arg(long, value_name = "URL", num_args = 0..=1, default_missing_value = LETS_ENCRYPT,
        value_parser = directory, group = "source", help_heading = CERTIFICATE)]
    acme: Option<String>,
    /// Root certificate of that directory's HTTPS server, if it is private
    #[arg(long, value_name = "FILE", requires = "acme", help_heading = CERTIFICATE)]
    acme_ca: Option<PathBuf>,
    /// Agree to the CA's terms of service without a prompt
    #[arg(long, help_heading = CERTIFICATE)]
    accept_terms: bool,
    /// Use your own certificate, with its chain; run `meshctl up` again after each renewal
    #[arg(long, value_name = "FILE", requires = "key", group = "source", help_heading = CERTIFICATE)]
    cert: Option<PathBuf>,
    /// Key of that certificate
    #[arg(long, value_name = "FILE", requires = "cert", help_heading = CERTIFICATE)]
    key: Option<PathBuf>,
    /// Serve HTTP on port 8000 to your own proxy, which ends TLS and connects from these networks
    #[arg(long, value_name = "CIDR,…", value_delimiter = ',', value_parser = network,
        group = "source", help_heading = CERTIFICATE)]
    behind_proxy: Vec<String>,

    /// Also use the certificate for SIP over TLS on port 5061 [default: true; false on a host from 0.4.0]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true",
        help_heading = CERTIFICATE)]
    sip_tls: Option<bool>,

    #[command(flatten)]
    site: SiteFlags,
    /// Run a standby POP that keeps the calls through a crash or an upgrade; =false ends any pair
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true",
        help_heading = PAIR)]
    partner: Option<bool>,
    /// This host's private address for a floating address that NAT translates
    #[arg(long, value_name = "IP", value_parser = public_address, help_heading = PAIR)]
    floating_local: Option<IpAddr>,

    #[command(flatten)]
    pub(super) storage: super::storage::Storage,

    #[command(flatten)]
    pub(super) backups: super::backups::Flags,

    #[command(flatten)]
    pub(super) notifications: super::notifications::Flags,

    /// Region of this host, such as eu [default: home]
    #[arg(long, value_parser = label, help_heading = NAMES)]
    region: Option<String>,
    /// Id of this host's POP, such as fra1 [default: host1]
    #[arg(long, value_parser = label, help_heading = NAMES)]
    id: Option<String>,
    /// Tenant that owns the contact centre [default: main]
    #[arg(long, value_parser = label, help_heading = NAMES)]
    tenant: Option<String>,
    /// Name of the mesh [default: voxmesh]
    #[arg(long, value_parser = label, help_heading = NAMES)]
    mesh: Option<String>,
}

#[derive(Args, Default)]
pub(crate) struct SiteFlags {
    /// POP processes on this host, for more calls than one can carry: 1 to 8 [default: 1]
    #[arg(long, value_name = "N", help_heading = SITE)]
    members: Option<u8>,
    /// Site of these POPs, if other hosts belong to it too [default with --members: the host's id]
    #[arg(long, value_parser = label, help_heading = SITE)]
    site: Option<String>,
}

impl SiteFlags {
    pub(crate) fn apply(&self, settings: &mut Settings) {
        settings.members = self.members.or(settings.members);
        settings.site = self.site.clone().or(settings.site.take());
    }
}

impl Up {
    /// Returns the stored settings, or the defaults, with the flags applied.
    pub(super) fn settings(&self, stored: Option<&Settings>, layout: &Layout) -> Result<Settings> {
        let mut settings = stored.cloned().map_or_else(|| self.first(layout), Ok)?;
        let replace = |value: &mut String, flag: &Option<String>| {
            *value = flag.clone().unwrap_or_else(|| value.clone());
        };
        self.check_kind(&settings)?;
        settings.name = self.name.clone().or(settings.name);
        settings.admin = self.admin.clone().or(settings.admin);
        replace(&mut settings.region, &self.region);
        replace(&mut settings.id, &self.id);
        replace(&mut settings.tenant, &self.tenant);
        replace(&mut settings.mesh, &self.mesh);
        settings.host_name = self.host_name.clone().or(settings.host_name);
        settings.country = self.country.clone().or(settings.country);
        settings.ports.extend(self.ports.iter().copied());
        if let Some(address) = self.address {
            settings.address = address;
            settings.detected.remove(&Detected::Address);
        }
        if self.public.is_some() {
            settings.public = self.public;
            settings.detected.remove(&Detected::Public);
        }
        settings.certificate = self.certificate(&settings)?;
        settings.sip_tls = self.sip_tls.unwrap_or(settings.sip_tls);
        ensure!(
            self.sip_tls != Some(true) || settings.certificate.is_local(),
            "--sip-tls needs a certificate on this host, such as that of --cert and --key: see \
             `meshctl docs carriers#encrypt-with-tls-and-srtp`"
        );
        self.backups.apply(&mut settings, layout, stored.is_none())?;
        self.site.apply(&mut settings);
        self.apply_pair(&mut settings, layout)?;
        check(&settings)?;
        self.storage.parse()?;
        ensure!(
            !self.storage.is_given() || settings.roles.contains(&Role::Desk),
            "--database and --files are for a host that runs desk"
        );
        ensure!(
            !self.storage.is_given() || settings.replication.is_none(),
            "--database and --files are not for a replicated database: see `meshctl docs replicate#restore-a-backup`"
        );
        // The operator may have edited host.toml, so compare with what was applied.
        let applied = crate::config::State::load(layout)?.applied.pop().map(|host| host.settings);
        if let Some(old) = applied.as_ref().or(stored) {
            check_unchanged(old, &settings, layout.config(Role::Desk).exists())?;
            if old.name != settings.name && settings.hook_url.is_some() {
                ensure!(
                    settings.has_dns_name(),
                    "--name must be a DNS name once there are several hosts"
                );
                let host = Host { layout: layout.clone(), settings: settings.clone() };
                settings.hook_url = Some(host.workspace_url());
            }
        }
        Ok(settings)
    }

    fn apply_pair(&self, settings: &mut Settings, layout: &Layout) -> Result<()> {
        settings.partner = self.partner.unwrap_or(settings.partner);
        settings.floating.take_if(|_| self.partner == Some(false));
        ensure!(
            layout.is_system() || settings.partner_of(Role::Pop).is_none(),
            "--partner needs a port for each call, and with --dir all calls share one: run \
             `meshctl up --partner` as root on a server, without --dir"
        );
        settings.set_floating_local(self.floating_local)
    }

    /// A host keeps its contact centre, or stays without one.
    fn check_kind(&self, settings: &Settings) -> Result<()> {
        if settings.has_centre() {
            ensure!(
                !self.sip_only,
                "--sip-only is for a new host, and this one has a contact centre"
            );
            return Ok(());
        }
        for (flag, is_given) in [
            ("--name", self.name.is_some()),
            ("--host-name", self.host_name.is_some()),
            ("--admin", self.admin.is_some()),
            ("--country", self.country.is_some()),
            ("--acme", self.acme.is_some()),
            ("--behind-proxy", !self.behind_proxy.is_empty()),
        ] {
            ensure!(
                !is_given,
                "{flag} is for a contact centre, and this host is for SIP trunks alone: leave it out. To \
                 add a workspace to this mesh, see `meshctl docs custom-installation#add-desk-to-a-mesh`"
            );
        }
        Ok(())
    }

    fn first(&self, layout: &Layout) -> Result<Settings> {
        if self.sip_only {
            return Ok(Settings::sip_only());
        }
        let name = self.name.as_deref().or((!layout.is_system()).then_some("localhost"));
        let name = name.context(
            "--name is required: give this server's DNS name or IP address, or try Voxmesh \
             without one with --dir DIR. For SIP trunks without a contact centre, add --sip-only",
        )?;
        let admin = self.admin.as_deref();
        Ok(Settings::new(name, admin.context("--admin is required: give your e-mail address")?))
    }

    fn certificate(&self, settings: &Settings) -> Result<Certificate> {
        let old = &settings.certificate;
        let usual = settings.name.as_deref().map_or(Certificate::None, Certificate::default_for);
        let mut new = if let Some((cert, key)) = self.cert.as_ref().zip(self.key.as_ref()) {
            Certificate::Files { cert: absolute(cert)?, key: absolute(key)? }
        } else if !self.behind_proxy.is_empty() {
            Certificate::Proxy { networks: self.behind_proxy.clone() }
        } else if let Some(url) = &self.acme {
            ensure!(usual.is_acme(), "--acme needs a DNS name: give one with --name");
            match old {
                Certificate::Acme { directory, .. } if directory == url => old.clone(),
                _ => Certificate::Acme { directory: url.clone(), ca: None, accepted_terms: false },
            }
        } else {
            match old {
                Certificate::Files { .. } | Certificate::Proxy { .. } => old.clone(),
                Certificate::Acme { .. } if usual.is_acme() => old.clone(),
                _ => usual,
            }
        };
        if let Certificate::Acme { ca, accepted_terms, .. } = &mut new {
            *ca = self.acme_ca.as_ref().map(absolute).transpose()?.or(ca.take());
            *accepted_terms |= self.accept_terms;
        }
        Ok(new)
    }
}

/// Checks what may also come from an edited `host.toml`.
pub(crate) fn check(settings: &Settings) -> Result<()> {
    let Settings { mesh, region, id, tenant, .. } = settings;
    settings.name.as_deref().map(name).transpose().context("name")?;
    settings.host_name.as_deref().map(name).transpose().context("host_name")?;
    if settings.has_centre() {
        email(settings.admin()?).context("admin")?;
    }
    settings.operator.as_deref().map(label).transpose().context("operator")?;
    for (key, value) in [("mesh", mesh), ("region", region), ("id", id), ("tenant", tenant)] {
        label(value).context(key)?;
        // Longer names are derived from them.
        ensure!(value.len() <= 32, "--{key} is too long: use at most 32 characters");
    }
    settings.site.as_deref().map(label).transpose().context("site")?;
    let most = Role::MEMBERS_MAX;
    ensure!((1..=most).contains(&settings.members.unwrap_or(1)), "--members must be 1 to {most}");
    settings.check_pair()?;
    ensure!(id != "ca", "--id ca is reserved for the CA's files: choose another");
    let is_word = tenant.starts_with(|first: char| first.is_ascii_lowercase());
    ensure!(is_word, "--tenant must begin with a letter");
    let is_even = settings.ports.get(&Port::Media).is_none_or(|port| port.is_multiple_of(2));
    ensure!(is_even, "--port media must be even, because RTCP takes the port after it");
    Ok(())
}

fn check_unchanged(old: &Settings, new: &Settings, has_desk: bool) -> Result<()> {
    for (flag, old, new) in [
        ("mesh", &old.mesh, &new.mesh),
        ("region", &old.region, &new.region),
        ("id", &old.id, &new.id),
        ("tenant", &old.tenant, &new.tenant),
    ] {
        ensure!(
            old == new,
            "--{flag} is {old}, and cannot change: certificates and objects name it"
        );
    }
    let ports = |settings: &Settings| Port::DATABASE.map(|it| settings.ports.get(&it).copied());
    ensure!(
        old.replication.is_none() || ports(old) == ports(new),
        "--port cannot change the ports of the replicated database, which all its hosts share"
    );
    ensure!(
        !old.partner || new.members.unwrap_or(1) == 1,
        "the partner cannot become a member at once: first run `meshctl up --partner=false`"
    );
    ensure!(old.has_centre() == new.has_centre(), "name can be neither added nor removed later");
    for (flag, is_same, place) in [
        ("--admin", old.admin == new.admin, "add users in the workspace, under Settings, Users"),
        (
            "--country",
            old.country == new.country,
            "set it in the workspace, under Settings, General",
        ),
        (
            "--port desk",
            old.ports.get(&Port::Desk) == new.ports.get(&Port::Desk),
            "the menu's URLs name it",
        ),
    ] {
        ensure!(is_same || !has_desk, "{flag} cannot change after the first run: {place}");
    }
    Ok(())
}

pub(super) fn ask_for_consent(settings: &mut Settings) -> Result<()> {
    let Certificate::Acme { directory, accepted_terms: accepted @ false, .. } =
        &mut settings.certificate
    else {
        return Ok(());
    };
    let terms = match directory.as_str() {
        LETS_ENCRYPT => {
            "Let's Encrypt's terms of service (https://letsencrypt.org/repository/)".into()
        }
        directory => format!("the terms of service that {directory} names"),
    };
    let other = "use your own certificate with --cert and --key";
    ensure!(
        io::stdin().is_terminal(),
        "ordering a certificate means agreeing to {terms}: add --accept-terms, or {other}"
    );
    *accepted = confirm(&format!("To order a certificate, do you agree to {terms}?"))?;
    ensure!(*accepted, "nothing was changed: without that agreement, {other}");
    Ok(())
}

pub(crate) fn name(text: &str) -> Result<String> {
    if let Ok(ip) = public_address(text.trim_matches(['[', ']'])) {
        return Ok(ip.to_string());
    }
    let is_plain = |name: &str| {
        let is_label = |part: &str| (1..=63).contains(&part.len()) && !part.starts_with('-');
        name.split('.').all(is_label)
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte))
    };
    match url::Host::parse(text.trim_end_matches('.')) {
        Ok(url::Host::Domain(name)) if is_plain(&name) => Ok(name),
        _ => bail!("expected a name such as voice.example.com, without https:// or a port"),
    }
}

pub(crate) fn port(text: &str) -> Result<(Port, u16)> {
    let (name, number) = text.split_once('=').context("expected NAME=PORT, such as web=8001")?;
    let names = Vec::from_iter(Port::value_variants().iter().map(|port| port.name())).join(", ");
    let port = Port::from_str(name, true).map_err(|_| anyhow!("the names are {names}"))?;
    let number = number.parse().ok().filter(|number| *number > 0);
    Ok((port, number.context("a port is a number from 1 to 65535")?))
}

fn directory(text: &str) -> Result<String> {
    let is_https = url::Url::parse(text).is_ok_and(|url| url.scheme() == "https");
    ensure!(is_https, "expected the https:// URL of an ACME directory");
    Ok(text.to_owned())
}

pub(crate) fn network(text: &str) -> Result<String> {
    ensure!(mesh_storage::http::is_block(text), "expected a network such as 127.0.0.1/32");
    ensure!(
        !text.ends_with("/0"),
        "anybody could then forge a browser's address: name your proxy's network"
    );
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;

    use super::*;

    fn after(lines: &[&str]) -> Result<Settings> {
        after_in(&tempfile::tempdir()?, lines)
    }

    fn after_in(dir: &tempfile::TempDir, lines: &[&str]) -> Result<Settings> {
        let layout = Layout { dir: Some(dir.path().into()) };
        let mut stored = None;
        for line in lines {
            let command = Up::augment_args(clap::Command::new("up"));
            let words = ["up"].into_iter().chain(line.split_whitespace());
            let up = Up::from_arg_matches(&command.try_get_matches_from(words)?)?;
            stored = Some(up.settings(stored.as_ref(), &layout)?);
        }
        stored.context("no line")
    }

    const FIRST: &str =
        "--name Voice.Example.com. --admin You@example.com --accept-terms --port sip=5080";

    #[test]
    fn omitted_flags_are_remembered() {
        let dir = tempfile::tempdir().unwrap();
        let first = after_in(&dir, &[FIRST]).unwrap();
        assert_eq!(
            (&*first.name(), first.admin().unwrap()),
            ("voice.example.com", "you@example.com")
        );
        assert!(after_in(&dir, &[FIRST, "", "--acme"]).unwrap() == first);
        let own = after(&[FIRST, "--cert /a.pem --key /a.key", "--public 203.0.113.5"]).unwrap();
        assert!(matches!(own.certificate, Certificate::Files { .. }));
        assert_eq!(own.ports[&Port::Sip], 5080);
    }

    #[test]
    fn a_host_for_sip_trunks_stays_one() {
        let first = after(&["--sip-only --region eu", "", "--sip-only"]).unwrap();
        assert_eq!(first.roles, [Role::Signer, Role::Control, Role::Pop].into());
        assert!(
            after(&["--sip-only", "--cert /a.pem --key /a.key --sip-tls"]).unwrap().has_sip_tls()
        );
        for (line, flag) in [(FIRST, "--name"), ("--acme", "--acme"), ("--country DE", "--country")]
        {
            let error = after(&["--sip-only", line]).err().unwrap().to_string();
            assert!(error.starts_with(flag) && error.contains("SIP trunks alone"), "{error}");
        }
    }

    #[test]
    fn consent_does_not_pass_to_another_ca() {
        let other = after(&[FIRST, "--acme https://ca.example/dir"]).unwrap();
        assert!(matches!(other.certificate, Certificate::Acme { accepted_terms: false, .. }));
    }

    #[test]
    fn a_mistake_names_its_flag() {
        for (line, expected) in [
            ("--name https://voice.example.com", "without https://"),
            ("--name voice.example.com:443", "or a port"),
            ("--admin you", "--admin"),
            ("--country XX", "--country"),
            ("--port sipp=1", "the names are web, http, sip"),
            ("--port media=20001", "must be even"),
            ("--behind-proxy 0.0.0.0/0", "forge"),
            ("--behind-proxy 127.0.0.1 --acme", "cannot be used with"),
            ("--cert a.pem", "--key"),
            ("--name 192.0.2.1 --acme", "needs a DNS name"),
            ("--region eu", "--region is home"),
            ("--partner", "without --dir"),
            ("--floating-local 10.0.0.50", "hosts add --partner"),
            ("--sip-only", "has a contact centre"),
            ("--behind-proxy 127.0.0.1 --sip-tls", "--sip-tls needs a certificate"),
        ] {
            let error = format!("{:#}", after(&[FIRST, line]).err().unwrap());
            assert!(error.contains(expected), "{line}: {error}");
        }
    }
}
