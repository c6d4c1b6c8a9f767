//! `desk init`: everything that a first start needs, and the commands that connect the mesh to it.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use desk_platform::access::create_link;
use desk_platform::access::users::{Rights, User, UserInput};
use desk_platform::config::Config;
use desk_platform::documents::{self, DocumentInput};
use desk_platform::error::check_country;
use desk_platform::keys::new_secret;
use desk_platform::roles::Role;
use desk_platform::settings::{self, Section as _, Settings};
use desk_platform::store::Db;
use desk_platform::{Desk, audit};
use mesh_identity::user_token::SigningKey;

use super::ACTOR;
use super::owner::give_to_owner;

#[derive(clap::Args)]
#[command(after_help = "Example:
  desk init --admin you@example.com --tenant acme --country DE --url https://desk.example.com:8445 \\
    --cert /etc/voxmesh/desk.example.com.pem --key /etc/voxmesh/desk.example.com.key \\
    --pop wss://fra1.example.com:7443 --centre wss://fra1.example.com:8444 --api https://fra1.example.com:8480")]
pub(super) struct Options {
    /// E-mail address of the first user, who gets every role
    #[arg(long, value_name = "EMAIL")]
    admin: String,
    /// The mesh's tenant whose calls this deployment serves
    #[arg(long)]
    tenant: String,
    /// The agents' country, such as DE, for emergency numbers and national numbers
    #[arg(long)]
    country: Option<String>,
    /// The centre's browser trunk [default: TENANT-web]
    #[arg(long)]
    trunk: Option<String>,
    /// Address for browsers and the mesh; only loopback may use http://
    #[arg(long, default_value = "http://127.0.0.1:8445")]
    url: String,
    /// Address at which the mesh reaches desk [default: --url]
    #[arg(long, value_name = "URL")]
    hook_url: Option<String>,
    /// The region whose application nodes run the centre's router, which sees callers' numbers [default: any]
    #[arg(long)]
    region: Option<String>,
    /// Address to listen at [default: the port of --url; on loopback unless there is --cert]
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
    /// Certificate chain for HTTPS; without it, a proxy must end TLS
    #[arg(long, requires = "key", value_name = "FILE")]
    cert: Option<PathBuf>,
    /// Key of the certificate
    #[arg(long, requires = "cert", value_name = "FILE")]
    key: Option<PathBuf>,
    /// WebSocket listener of a POP; list two or more for failover
    #[arg(long, required = true, value_delimiter = ',', value_name = "URL")]
    pop: Vec<String>,
    /// [apps] centre of an application node; list two or more for failover
    #[arg(long, required = true, value_delimiter = ',', value_name = "URL")]
    centre: Vec<String>,
    /// The centre socket for desk itself, if it cannot reach --centre, as behind NAT
    #[arg(long, value_delimiter = ',', value_name = "URL")]
    internal_centre: Vec<String>,
    /// [apps] api of an application node, through which erasures reach the mesh
    #[arg(long, value_delimiter = ',', value_name = "URL")]
    api: Vec<String>,
    /// PostgreSQL database [default: SQLite beside the configuration]
    #[arg(long, value_delimiter = ',', value_name = "URL")]
    database: Vec<String>,
    /// Print only the login link
    #[arg(long)]
    quiet: bool,
}

impl Options {
    fn trunk(&self) -> String {
        self.trunk.clone().unwrap_or_else(|| format!("{}-web", self.tenant))
    }

    fn config(&self) -> Result<String> {
        let url = url::Url::parse(&self.url)
            .ok()
            .with_context(|| format!("--url {:?} is not a URL", self.url))?;
        let is_proxied = url.scheme() == "https" && self.cert.is_none();
        let port = url.port_or_known_default().filter(|_| !is_proxied).unwrap_or(8445);
        let ip = if self.cert.is_some() { [0; 4] } else { [127, 0, 0, 1] };
        let ip = url
            .host_str()
            .and_then(|host| host.trim_matches(['[', ']']).parse().ok())
            .filter(|_| url.scheme() == "http")
            .unwrap_or(ip.into());
        let listen = self.listen.unwrap_or(SocketAddr::new(ip, port));
        let text = |text: &str| toml::Value::from(text).to_string();
        let list = |all: &[String]| toml::Value::from(all.to_vec()).to_string();
        let with_path = |url: &String| {
            format!("{}/centre/v1", url.trim_end_matches('/').trim_end_matches("/centre/v1"))
        };
        let mut lines = vec![
            "# All keys are in `meshctl docs desk#keys-of-desktoml`. Relative paths are relative to this file."
                .to_owned(),
            format!("listen = \"{listen}\"\nurl = {}", text(&self.url)),
        ];
        lines.extend(is_proxied.then(|| "behind_proxy = true".to_owned()));
        lines.extend(
            (!self.database.is_empty()).then(|| format!("database = {}", list(&self.database))),
        );
        lines.push("# Serves /metrics.\n#admin = \"127.0.0.1:9445\"".to_owned());
        lines.push(
            "# Without these two files, the database and its backups cannot be read.".to_owned(),
        );
        lines.push("master_key = \"master.key\"\nminors_key = \"minors.key\"".to_owned());
        lines.push(
            "# Private addresses that channels, connectors and webhooks may use.\nreach = []"
                .to_owned(),
        );
        if let Some((cert, key)) = self.cert.as_ref().zip(self.key.as_ref()) {
            let path = |path: &Path| {
                std::path::absolute(path).map(|path| text(&path.display().to_string()))
            };
            lines.push(format!("\n[tls]\ncert = {}\nkey = {}", path(cert)?, path(key)?));
        }
        lines.push(format!(
            "\n[mesh]\ntenant = {}\ntrunk = {}",
            text(&self.tenant),
            text(&self.trunk())
        ));
        lines.push("signing_key = \"signing.key\"\nsecret_file = \"app.secret\"".to_owned());
        let centre: Vec<_> = self.centre.iter().map(with_path).collect();
        lines.push(format!("pops = {}\ncentre = {}", list(&self.pop), list(&centre)));
        let internal: Vec<_> = self.internal_centre.iter().map(with_path).collect();
        lines.extend(
            (!internal.is_empty()).then(|| format!("internal_centre = {}", list(&internal))),
        );
        lines.extend(self.hook_url.as_deref().map(|url| format!("hook_url = {}", text(url))));
        lines.extend(
            (!self.api.is_empty())
                .then(|| format!("api = {}\napi_token_file = \"api.token\"", list(&self.api))),
        );
        Ok(lines.join("\n") + "\n")
    }
}

fn centre(options: &Options) -> String {
    let app = format!("# Places outbound calls and call-backs.\napp = \"{}-line\"", options.tenant);
    let regions = match &options.region {
        Some(region) => format!("regions = [\"{region}\"]"),
        None => "#regions = [\"eu\"]".to_owned(),
    };
    let regions =
        format!("# The router sees callers' numbers, and runs only in these regions.\n{regions}");
    format!("trunk = \"{}\"\n{app}\n{regions}\n{QUEUE}", options.trunk())
}

const QUEUE: &str = "
[queues.support]
wrap_s = 60
# Any agent takes a caller whose language nobody available speaks, or who has waited for a minute.
steps = [{}, { after_s = 60, any_language = true }]
";

fn menu(url: &str) -> String {
    format!(
        r#"languages = ["en"]
lookup = "{url}/mesh/lookup"

[steps.start]
say.en = "Welcome. We are connecting you."
queue = "support"
wait = "waiting"
after = "survey"

[steps.waiting]
say.en = "You are number {{position}} in line."
# To offer a call-back, say so above and remove the # from the next lines. The tenant needs --destinations.
#keys = {{ 1 = "callback" }}

#[steps.callback]
#callback = "{url}/mesh/callback"
#say.en = "We will call you back. You keep your place in line."

[steps.survey]
redirect = "{url}/mesh/survey#tt=3000"
"#
    )
}

pub(super) async fn run(path: &Path, options: &Options) -> Result<()> {
    ensure!(!path.exists(), "{} exists already; desk link prints a new login link", path.display());
    let email = desk_platform::error::read_email("--admin", &options.admin)?;
    let country = options.country.as_deref().map(str::to_uppercase);
    country.as_deref().map_or(Ok(()), |country| check_country("--country", country))?;
    if let Some(region) = &options.region {
        proto::id::PopId::new(region).with_context(|| format!("--region {region:?}"))?;
    }
    let dir = std::path::absolute(path)?.parent().map(Path::to_owned).unwrap_or_default();
    let text = options.config()?;
    let config = Config::parse(&text, &dir).context("the options are not valid")?;
    config
        .tls
        .clone()
        .map(mesh_web::tls::WebCertificate::load)
        .transpose()
        .context("--cert and --key")?;
    mesh_host::durable::create_dir(&dir, 0o750).with_context(|| {
        format!("{} cannot be created: use sudo, or give --config", dir.display())
    })?;
    let files = [
        ("master.key", new_secret()? + "\n"),
        ("minors.key", new_secret()? + "\n"),
        ("app.secret", new_secret()? + "\n"),
        ("signing.key", SigningKey::generate()?.to_pem()),
        ("centre.toml", centre(options)),
        ("menu.toml", menu(config.hook_url())),
    ];
    // Those that exist are from an attempt that failed, or were brought from another machine.
    let files: Vec<_> = files.iter().filter(|(name, _)| !dir.join(name).exists()).collect();
    for (name, content) in &files {
        let file = dir.join(name);
        mesh_host::files::write(&file, content.as_bytes(), 0o600)
            .with_context(|| format!("{} cannot be written", file.display()))?;
    }
    // A new key must not pass for the lost one of a database that exists.
    let remove_files =
        || files.iter().for_each(|(name, _)| drop(std::fs::remove_file(dir.join(name))));
    let desk = crate::open(config).await.inspect_err(|_| remove_files())?;
    let mut db = desk.store.write().await?;
    // The configuration has this name until the end, which tells an interrupted run from a database in use.
    let pending = path.with_added_extension("new");
    let id = match User::all(&mut db).await?.as_slice() {
        [] => create_administrator(&desk, &mut db, email, country.as_deref()).await?,
        [user] if user.email == email && pending.exists() => user.id.to_string(),
        _ => bail!(
            "{} has users already: use its desk.toml, or another database",
            desk.store.describe()
        ),
    };
    let link = create_link(&desk, &mut db, &id).await?;
    mesh_host::files::write(&pending, text.as_bytes(), 0o600)
        .with_context(|| format!("{} cannot be written", pending.display()))?;
    db.commit().await?;
    give_to_owner(path)?;
    std::fs::rename(&pending, path)?;
    mesh_host::durable::sync_name(path)?;
    match options.quiet {
        true => println!("{link}"),
        false => print_next_steps(&desk.config, &dir, &link, country.as_deref()),
    }
    Ok(())
}

/// Returns the user's id.
async fn create_administrator(
    desk: &Desk,
    db: &mut Db,
    email: String,
    country: Option<&str>,
) -> Result<String> {
    let roles = [Role::Agent, Role::Supervisor, Role::Administrator, Role::PrivacyOfficer].into();
    let name = email.split('@').next().unwrap_or_default().to_owned();
    let user = UserInput {
        email,
        name,
        rights: Rights { roles, ..Rights::default() },
        sms_anywhere: None,
        is_confined: None,
        version: None,
    };
    let id = user.store(desk, db, None).await?;
    audit::add(db, ACTOR, "user.create", &id).await?;
    // The preset leaves reconnection off, so that an upgrade causes no calls that nobody expects.
    let text = Settings::DEFAULT
        .replace("country = \"\"", &format!("country = {:?}", country.unwrap_or_default()))
        .replace("reconnect_dropped_calls = false", "reconnect_dropped_calls = true");
    let input = DocumentInput { text, ..DocumentInput::default() };
    documents::store(desk, db, ACTOR, settings::DOCUMENT, Settings::NAME, input).await?;
    Ok(id)
}

fn print_next_steps(config: &Config, dir: &Path, link: &str, country: Option<&str>) {
    let mesh = &config.mesh;
    let url = config.hook_url();
    let desk_platform::config::Mesh { tenant, trunk, .. } = mesh;
    let file = |name| format!("'{}'", dir.join(name).display().to_string().replace('\'', r"'\''"));
    let token = if mesh.api.is_empty() { "" } else { " Add api.token after step 1." };
    println!(
        "Created {}. Back up desk.toml, app.secret and the .key files now, apart from the data.{token}\n",
        dir.display()
    );
    println!(
        "1. Connect the mesh. Replace POP with the POPs' names, and NUMBER with one of your numbers:\n"
    );
    let region = country.map(|it| format!(" --set default-region={it}")).unwrap_or_default();
    println!(
        "   meshctl phones create {trunk} --browser --signing-key {} --pop POP{region}",
        file("signing.key")
    );
    println!("   meshctl tenants put {tenant} --trunks {trunk}");
    println!("   meshctl menus put {tenant}-line {} --tenant {tenant} \\", file("menu.toml"));
    println!("     --secret-file {} --events-url {url}/mesh/events", file("app.secret"));
    println!("   meshctl centres put {} --tenant {tenant}", file("centre.toml"));
    if !mesh.api.is_empty() {
        println!(
            "   meshctl apps tokens create {tenant}-line --role tenant-service > {}",
            file("api.token")
        );
    }
    println!("   meshctl numbers allocate NUMBER --tenant {tenant} --to app/{tenant}-line\n");
    if country.is_none() {
        println!(
            "Emergency numbers such as 112 fail until the trunk has a country: meshctl trunks set {trunk} default-region=DE"
        );
    }
    println!("Emergency numbers need a route: see `meshctl docs emergency-calls`.\n");
    println!("2. Start desk serve or the unit voxmesh-desk, and run desk check.\n");
    println!("3. Open this link, which works once within a day, and click Test call:\n\n   {link}");
}
