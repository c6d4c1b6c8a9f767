//! The writes of `meshctl connect`. A dry run prints each as the command that it stands for.

use anyhow::Result;
use meshctl_client::documents::{self, RouteDoc};
use meshctl_client::mesh::Mesh;
use meshctl_client::table::Printer;
use meshctl_client::write::Write;
use meshctl_client::{review, routes, trunks};
use proto::control::{Cap, DestinationEdit, Number, RouteCandidate, Transport, Trunk, Warning};
use proto::e164::E164;

use super::Centre;
use crate::{caps, destinations, numbers, tenants};

const WRITE: Write = Write { request_id: None, dry_run: false };

pub(super) struct Writer<'a> {
    pub(super) mesh: &'a Mesh,
    pub(super) printer: &'a Printer,
    pub(super) dry_run: bool,
}

impl Writer<'_> {
    /// Awaits `write` unless this is a dry run.
    async fn run<T: Default>(
        &self,
        command: &str,
        write: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        if self.dry_run {
            self.printer.hint(&format!("would run: meshctl {command}"));
            return Ok(T::default());
        }
        write.await
    }

    async fn run_and_warn(
        &self,
        command: &str,
        write: impl Future<Output = Result<Vec<Warning>>>,
    ) -> Result<()> {
        review::print_warnings(self.run(command, write).await?, self.printer);
        Ok(())
    }

    /// Creates a carrier's trunk, which may call only the tenants' own numbers.
    pub(super) async fn put_trunk(
        &self,
        id: &str,
        pops: &[String],
        like: Option<&str>,
        settings: &[String],
    ) -> Result<()> {
        let flags = describe(like, "--set=", settings);
        let command = format!("trunks put {id} --pop {} --may-call own{flags}", pops.join(","));
        let write = async {
            let mut trunk = Trunk::default();
            trunk.set_transport(Transport::Udp);
            like.iter().try_for_each(|name| proto::profile::like(&mut trunk, name))?;
            proto::profile::set(&mut trunk, "routing.may_call=own")?;
            let Trunk { transport, codecs, media_encryption, profile, .. } = trunk;
            let trunk = Trunk {
                trunk_id: id.into(),
                pop_ids: pops.to_vec(),
                transport,
                codecs,
                media_encryption,
                profile,
                ..Trunk::default()
            };
            Ok(trunks::put(trunk, like.is_some(), settings, &WRITE, self.mesh).await?.warnings)
        };
        self.run_and_warn(&command, write).await
    }

    pub(super) async fn set_trunk(
        &self,
        id: &str,
        like: Option<&str>,
        settings: &[String],
    ) -> Result<()> {
        let command = format!("trunks set {id}{}", describe(like, "", settings));
        let write = async {
            Ok(trunks::set::change(id, like, settings, &WRITE, self.mesh).await?.warnings)
        };
        self.run_and_warn(&command, write).await
    }

    pub(super) async fn put_route(&self, route: &RouteDoc) -> Result<()> {
        let RouteDoc { id, prefix, candidates, .. } = route;
        let to = documents::describe(candidates).replace(' ', ",");
        let write = async { Ok(routes::put(route.clone().into(), &WRITE, self.mesh).await?.1) };
        self.run_and_warn(&format!("routes put {id} --prefix {prefix} --to {to}"), write).await
    }

    pub(super) async fn delete_route(&self, id: &str) -> Result<()> {
        self.run(&format!("routes delete {id}"), routes::delete(id, &WRITE, self.mesh))
            .await
            .map(drop)
    }

    pub(super) async fn limit_minutes(
        &self,
        id: &str,
        tenant: &str,
        minutes: u32,
        grace: u32,
    ) -> Result<()> {
        let command = format!(
            "caps put {id} --tenant {tenant} --minutes-per-day {minutes} --grace-minutes {grace}"
        );
        let cap = Cap {
            cap_id: id.into(),
            tenant: tenant.into(),
            minutes_per_day: Some(minutes),
            grace_minutes: grace,
            ..Cap::default()
        };
        self.run(&command, caps::put(cap, &WRITE, self.mesh)).await.map(drop)
    }

    pub(super) async fn open_destinations(&self, tenant: &str, names: &[String]) -> Result<()> {
        let command = format!("destinations open --tenant {tenant} {}", names.join(" "));
        let edit = DestinationEdit { open: names.to_vec(), ..<_>::default() };
        self.edit_destinations(&command, tenant, edit).await
    }

    pub(super) async fn close_destination(&self, tenant: &str, name: &str) -> Result<()> {
        let command = format!("destinations close --tenant {tenant} {name}");
        let edit = DestinationEdit { close: vec![name.into()], ..<_>::default() };
        self.edit_destinations(&command, tenant, edit).await
    }

    async fn edit_destinations(
        &self,
        command: &str,
        tenant: &str,
        edit: DestinationEdit,
    ) -> Result<()> {
        let edit = DestinationEdit { subject: format!("tenant/{tenant}"), ..edit };
        let write = async { Ok(destinations::edit(edit, &WRITE, self.mesh).await?.1) };
        self.run_and_warn(command, write).await
    }

    pub(super) async fn grant_prefixes(&self, tenant: &str, prefixes: Vec<String>) -> Result<()> {
        let command = format!("tenants set {tenant} --destinations {}", prefixes.join(","));
        let change =
            tenants::Put { tenant: tenant.into(), destinations: Some(prefixes), ..<_>::default() };
        self.run(&command, tenants::set(change, self.mesh)).await.map(drop)
    }

    pub(super) async fn import_number(&self, number: &E164, pool: &str) -> Result<()> {
        let command = format!("numbers import {} --pool {pool}", number.as_str());
        self.run(&command, numbers::import_one(number, pool, self.mesh)).await
    }

    /// Returns `None` in a dry run.
    pub(super) async fn allocate_number(
        &self,
        number: &E164,
        centre: &Centre,
    ) -> Result<Option<Number>> {
        let Centre { tenant, menu, .. } = centre;
        let to = format!("app/{menu}");
        let command = format!("numbers allocate {} --tenant {tenant} --to {to}", number.as_str());
        let candidate = RouteCandidate::new(&to, 0, 1);
        self.run(&command, numbers::allocate_named(number, tenant, candidate, self.mesh)).await
    }
}

/// Formats a trunk's profile and settings as arguments, without credentials.
fn describe(like: Option<&str>, flag: &str, settings: &[String]) -> String {
    let settings = settings.iter().map(|setting| match setting.split_once("auth") {
        Some((start, _)) => format!(" {flag}{start}auth=…"),
        None => format!(" {flag}{setting}"),
    });
    like.map(|like| format!(" --like {like}")).into_iter().chain(settings).collect()
}
