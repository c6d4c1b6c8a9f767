//! The settings of an active/standby pair: a partner on the same host, or a floating address shared with another.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use mesh_identity::first::{Addresses, public_address};
use mesh_identity::place::is_assigned;
use meshctl_client::values::label;

use super::{Floating, Role, Settings};

const SHIPPED_COMMANDS: [&str; 3] = ["lan", "aws", "hetzner"];
/// Where `make install` and the package put them.
const COMMAND_DIRS: [&str; 2] =
    ["/usr/local/lib/voxmesh/floating-address", "/usr/lib/voxmesh/floating-address"];

impl Role {
    /// The partner on the same host.
    pub(crate) const PARTNER: Self = Self::Member(2);
}

impl Floating {
    /// Parses `COMMAND:ADDRESS[/PREFIX]`. The partner is left empty.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let (command, address) = text.split_once(':').context(
            "expected lan:ADDRESS/PREFIX, aws:ADDRESS, hetzner:ADDRESS, /PROGRAM:ADDRESS or local",
        )?;
        let [command, address] = [command, address].map(str::to_owned);
        let floating = Self { partner: String::new(), address, command, local: None };
        floating.check().map(|()| floating)
    }

    fn check(&self) -> Result<()> {
        let Self { command, address, .. } = self;
        // Both values go into a unit file.
        let is_plain = command.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
        ensure!(
            SHIPPED_COMMANDS.contains(&command.as_str()) || command.starts_with('/') && is_plain,
            "the command must be lan, aws, hetzner, or an absolute path of letters, digits and /._-"
        );
        let ip =
            self.ip().context("the floating address must be an IP address, such as 192.0.2.50")?;
        let most = if ip.is_ipv4() { 32 } else { 128 };
        let is_length = |text: &str| text.parse().is_ok_and(|bits: u8| (1..=most).contains(&bits));
        ensure!(
            address.split_once('/').map_or(command != "lan", |(_, length)| is_length(length)),
            "give the prefix length of the address's network, 1 to {most}, as in lan:192.0.2.50/24"
        );
        Ok(())
    }

    pub(crate) fn ip(&self) -> Option<IpAddr> {
        public_address(self.address.split('/').next()?).ok()
    }

    /// Checks what differs between the hosts of a pair.
    pub(crate) fn check_host(&self, own: IpAddr) -> Result<()> {
        // An Elastic IP would replace the public address of the host's own one.
        ensure!(
            self.command != "aws" || self.local.is_some_and(|local| local != own),
            "an Elastic IP needs a secondary private address on each host: assign one to this host, \
             and name it with --floating-local"
        );
        let Some(local) = self.local else { return Ok(()) };
        ensure!(
            !["lan", "hetzner"].contains(&self.command.as_str()),
            "{} puts the floating address on the host itself: leave --floating-local out",
            self.command
        );
        ensure!(
            is_assigned(local),
            "this host does not have {local}: add it to an interface, or correct --floating-local"
        );
        Ok(())
    }

    /// Returns the installed program that moves the address.
    pub(crate) fn program(&self) -> Result<PathBuf> {
        let command = &self.command;
        // An absolute path replaces the directory.
        let mut paths = COMMAND_DIRS.into_iter().map(|dir| Path::new(dir).join(command));
        paths.find(|path| path.is_file()).with_context(|| match command.starts_with('/') {
            true => format!("{command} does not exist: install it on both hosts of the pair"),
            false => format!("the command {command} is missing: install the package voxmesh-pop"),
        })
    }
}

impl Settings {
    /// The addresses of SIP and media.
    pub(crate) fn call_addresses(&self) -> Addresses {
        let floating = self.floating.as_ref().and_then(|it| Some((it.local, it.ip()?)));
        floating.map_or_else(
            || self.addresses(),
            |(local, ip)| Addresses::new(local.unwrap_or(ip), Some(ip)),
        )
    }

    pub(crate) fn set_floating_local(&mut self, flag: Option<IpAddr>) -> Result<()> {
        if flag.is_some() {
            let floating = self.floating.as_mut().context(
                "--floating-local is for a host with a floating address: see `meshctl hosts add --partner`",
            )?;
            floating.local = flag;
        }
        Ok(())
    }

    pub(crate) fn is_partner(&self, role: Role) -> bool {
        self.partner && role == Role::PARTNER
    }

    /// The id of the other POP of this one's pair.
    pub(crate) fn partner_of(&self, role: Role) -> Option<String> {
        match role {
            Role::Pop if self.partner => Some(self.pop_id(Role::PARTNER)),
            Role::Pop => self.floating.as_ref().map(|floating| floating.partner.clone()),
            _ => self.is_partner(role).then(|| self.id.clone()),
        }
    }

    pub(crate) fn check_pair(&self) -> Result<()> {
        let id = &self.id;
        ensure!(
            self.partner_of(Role::Pop).is_none() || self.members.unwrap_or(1) == 1,
            "{id} cannot have both a partner and further members: run `meshctl up` there with \
             --members 1 or --partner=false"
        );
        let Some(floating) = &self.floating else { return Ok(()) };
        ensure!(
            !self.partner,
            "{id} cannot have both a partner on its host and one on another: first run `meshctl up \
             --partner=false` there"
        );
        label(&floating.partner).context("floating.partner")?;
        floating.check().context("floating")?;
        ensure!(
            floating.ip().is_none_or(|ip| ip != self.address && Some(ip) != self.public),
            "{} is the own address of {id}, which must stay there: give the pair a further one",
            floating.address
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_in_a_floating_address_names_its_fix() {
        for (text, expected) in [
            ("192.0.2.50", "expected lan:"),
            ("gcp:192.0.2.50", "must be lan, aws"),
            ("/bin/move it:192.0.2.50", "absolute path"),
            ("lan:192.0.2.50", "prefix length"),
            ("lan:192.0.2.50/33", "1 to 32"),
            ("aws:0.0.0.0", "an IP address"),
            ("hetzner:sip.example.com", "an IP address"),
        ] {
            let error = Floating::parse(text).err().unwrap().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
        let aws = Floating::parse("aws:203.0.113.50").unwrap();
        let error = aws.check_host([10, 0, 0, 5].into()).unwrap_err().to_string();
        assert!(error.contains("--floating-local"), "{error}");
        let own = Floating::parse("/usr/local/bin/move:2001:db8::50/64").unwrap();
        assert_eq!(own.ip(), "2001:db8::50".parse().ok());
    }
}
