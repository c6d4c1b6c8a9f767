//! `meshctl trunks set`

use anyhow::Result;
use clap::Args;
use meshctl_client::mesh::Mesh;
use meshctl_client::table::Printer;
use meshctl_client::trunks::set::change;
use meshctl_client::write::Write;

use super::profile_names;

#[derive(Args)]
pub(crate) struct SetTrunk {
    /// Trunk id
    id: String,
    /// KEY=VALUE; KEY= resets to the default; KEY=@FILE reads a file; KEY+=ENTRY and KEY-=ENTRY edit a list.
    /// KEY is a setting from `trunks options` or a flag of `trunks put`, such as max-calls
    #[arg(value_name = "KEY=VALUE", required_unless_present = "like")]
    settings: Vec<String>,
    /// First apply the profile for this kind of peer
    #[arg(long, value_name = "PEER", value_parser = profile_names())]
    like: Option<String>,
    #[command(flatten)]
    write: Write,
}

pub(super) async fn run(args: &SetTrunk, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let SetTrunk { id, settings, like, write } = args;
    super::report(change(id, like.as_deref(), settings, write, mesh).await?, printer)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;
    use meshctl_client::trunks::set::{apply, normalize};
    use proto::control::Trunk;

    #[test]
    fn every_flag_of_put_is_a_key() {
        let root = crate::cli::Cli::command();
        let put = root.find_subcommand("trunks").unwrap().find_subcommand("put").unwrap();
        let flags = put.get_arguments().filter_map(clap::Arg::get_long);
        let other = ["file", "like", "set", "request-id", "dry-run"];
        for flag in flags.filter(|flag| !other.contains(flag)) {
            let settings = normalize(&[format!("{flag}=")]).unwrap();
            apply(&mut Trunk::default(), &settings).expect(flag);
        }
    }
}
