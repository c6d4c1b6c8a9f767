//! `meshctl domains`

use std::path::PathBuf;

use anyhow::Result;
use clap::Subcommand;
use mesh_storage::seal::PublicKey;
use proto::control::apps_client::AppsClient;
use proto::control::{DeleteDomainRequest, Domain, ListRequest, PutDomainRequest};
use serde_json::{Value, json};

use super::store::print_deleted;
use crate::cli::{Read, Write};
use crate::connect::{Mesh, options};
use crate::table::Printer;

#[derive(Subcommand)]
pub(crate) enum Domains {
    /// Create or replace one
    #[command(after_help = "Example:
  meshctl domains put eu --place s3://recordings/eu --public-key eu.pub --regions eu")]
    Put {
        /// Its name
        name: String,
        /// s3://BUCKET/PREFIX, or a directory on the application nodes
        #[arg(long)]
        place: String,
        /// The RSA key that seals its recordings; keep the private half elsewhere
        #[arg(long, value_name = "FILE")]
        public_key: PathBuf,
        /// Only nodes of these regions record [default: of any]
        #[arg(long, value_delimiter = ',', value_name = "REGION,…")]
        regions: Vec<String>,
        #[command(flatten)]
        write: Write,
    },
    /// List
    List(Read),
    /// Delete one that no app names; its recordings stay
    Delete {
        /// Its name
        name: String,
        #[command(flatten)]
        write: Write,
    },
}

pub(crate) async fn run(command: Domains, mesh: &Mesh, printer: &Printer) -> Result<()> {
    match command {
        Domains::Put { name, place, public_key, regions, write } => {
            let public_key_pem = PublicKey::read(&public_key)?.to_pem();
            let domain = Domain { domain_id: name.clone(), regions, place, public_key_pem };
            let request =
                PutDomainRequest { options: options(&write), domain: Some(domain.clone()) };
            let ask = async |channel, request| AppsClient::new(channel).put_domain(request).await;
            let revision = mesh.call(request, ask).await?.header.unwrap_or_default().revision;
            let sentence = format!("domain {name} stored at revision {revision}");
            printer.done(&json!({ "domain": document(&domain), "revision": revision }), &sentence)
        }
        Domains::List(read) => {
            let domains = fetch(read, mesh).await?;
            let documents: Vec<_> = domains.iter().map(document).collect();
            let rows: Vec<_> = domains.iter().map(row).collect();
            printer.list(&documents, &["DOMAIN", "REGIONS", "PLACE", "KEY"], &rows)
        }
        Domains::Delete { name, write } => {
            let request = DeleteDomainRequest { options: options(&write), domain_id: name.clone() };
            let ask =
                async |channel, request| AppsClient::new(channel).delete_domain(request).await;
            print_deleted("domain", &name, mesh.call(request, ask).await?, printer)
        }
    }
}

pub(crate) async fn fetch(read: Read, mesh: &Mesh) -> Result<Vec<Domain>> {
    let request = ListRequest { read: read.options(), ..<_>::default() };
    let ask = async |channel, request| AppsClient::new(channel).list_domains(request).await;
    Ok(mesh.call(request, ask).await?.domains)
}

fn key_id(domain: &Domain) -> String {
    PublicKey::from_pem(&domain.public_key_pem).map(|key| key.id().to_string()).unwrap_or_default()
}

fn row(domain: &Domain) -> Vec<String> {
    let regions = if domain.regions.is_empty() { "any".into() } else { domain.regions.join(" ") };
    vec![domain.domain_id.clone(), regions, domain.place.clone(), key_id(domain)]
}

fn document(domain: &Domain) -> Value {
    json!({
        "id": domain.domain_id, "regions": domain.regions, "place": domain.place,
        "key_id": key_id(domain),
    })
}
