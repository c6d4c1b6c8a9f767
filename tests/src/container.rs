//! A fresh Debian with systemd as its first process, for what [`crate::host::Host`] cannot show:
//! packages, and units with all their filters.
//!
//! The test must have network and mount namespaces of its own, with a bridge named `lan`.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use anyhow::{Result, ensure};
use tempfile::TempDir;

/// Runs the container until its standard input ends. Each systemd needs control groups of its own.
const BOOT: &str = r#"
mkdir -p upper work root
mount -t overlay -o lowerdir="$1",upperdir=upper,workdir=work root root
groups=$(findmnt -rn -o TARGET,FSTYPE,OPTIONS | awk "/ cgroup2 |name=systemd/ { print \$1 \"/voxmesh-$$\" }")
mkdir $groups
(
  for group in $groups; do echo 0 >$group/cgroup.procs; done
  exec systemd-nspawn --quiet --boot --directory=root --machine=host$$ --bind="$2":/srv \
    --private-network --register=no --keep-unit --link-journal=no --console=pipe
) </dev/null &
# Closing sockets keep the network namespace alive, which would answer for its address after the next boot.
trap 'ip link del to$$ || :; pkill -KILL -P $! || :; wait; umount root; find $groups -depth -type d -delete' EXIT
until first=$(pgrep -x -P $! systemd) && nsenter -m -t $first test -S /run/systemd/private; do kill -0 $!; sleep 0.1; done
ip link add to$$ type veth peer name eth0 netns $first
ip link set to$$ master lan up
nsenter -n -t $first sh -ec "ip address add $3/24 dev eth0; ip link set eth0 up"
echo $first >"$2/$3.new"
mv "$2/$3.new" "$2/$3.pid"
cat
"#;

/// A stand-in for ssh that finds the containers beside itself.
pub const SSH: &str = r#"#!/bin/sh
first=$(cat "$(dirname "$0")/${1#root@}.pid"); shift
exec nsenter --all --target $first env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin sh -ec "$*"
"#;

/// The root file systems that `tests/run debian` makes.
#[derive(Debug, Clone, Copy)]
pub enum Debian {
    Bookworm,
    /// With systemd-resolved, as in its cloud images.
    Trixie,
}

impl Default for Debian {
    /// `VOXMESH_DEBIAN=13` moves every test to Debian 13.
    fn default() -> Self {
        let is_newer = std::env::var("VOXMESH_DEBIAN").is_ok_and(|version| version == "13");
        if is_newer { Self::Trixie } else { Self::Bookworm }
    }
}

/// One machine; it is gone when dropped.
#[derive(Debug)]
pub struct Container {
    namespace_holder: Child,
    disk: Arc<Disk>,
}

/// What a machine has written, on top of its root file system.
#[derive(Debug)]
pub struct Disk {
    base: PathBuf,
    dir: TempDir,
}

impl Container {
    /// Boots a machine at `address`, on which `shared` is `/srv`.
    pub fn boot(address: &str, shared: &Path, debian: Debian) -> Result<Self> {
        let debian = chaos::lab::bin_dir()?.join(match debian {
            Debian::Bookworm => "../tools/debian",
            Debian::Trixie => "../tools/debian-13",
        });
        ensure!(debian.exists(), "there is no root file system yet. Type: tests/run debian");
        Self::boot_from(Arc::new(Disk { base: debian, dir: tempfile::tempdir()? }), address, shared)
    }

    /// Kills all its processes, and returns its disk.
    pub fn power_off(self) -> Arc<Disk> {
        self.disk.clone()
    }

    pub fn boot_from(disk: Arc<Disk>, address: &str, shared: &Path) -> Result<Self> {
        let log = shared.join(format!("{address}.log"));
        let namespace_holder = Command::new("sh")
            .args(["-ec", BOOT, "boot"])
            .args([&disk.base, shared, Path::new(address)])
            .current_dir(disk.dir.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(File::create(&log)?)
            .spawn()?;
        let mut container = Self { namespace_holder, disk };
        while !shared.join(format!("{address}.pid")).exists() {
            ensure!(
                container.namespace_holder.try_wait()?.is_none(),
                "{}",
                std::fs::read_to_string(log)?
            );
            std::thread::sleep(std::time::Duration::from_millis(100));
        }
        Ok(container)
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        // Waiting closes its standard input first.
        let _gone = self.namespace_holder.wait();
    }
}
