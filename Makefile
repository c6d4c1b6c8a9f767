# Puts Voxmesh on a machine; docs/install/packages.md describes it.
#
#   make                       builds the programs
#   make install               builds them, then installs programs, units, user and directories
#   make install FROM=DIR      takes the programs from DIR, and builds nothing; desk is optional
#   make install DESTDIR=DIR   puts the files below DIR and makes no user: for packages
#   make pgo                   builds them, and pop-node twice more for profile-guided optimization
#   make manual                builds the manual's site in target/manual; it needs npm
#   make deb [FROM=DIR]        makes Debian packages in target/deb
#   make image [FROM=DIR]      makes a container image in target/image
#   make release [FROM=DIR]    makes packages, an archive, the image and checksums in target/publish
#
# Each takes a site that is already built from MANUAL=DIR. Without npm or its packages, `manual` and `release` fail,
# and the others take the manual as Markdown.
# Installing asks sudo where it needs to. It changes no configuration and restarts nothing.

PREFIX ?= /usr/local
CARGO ?= cargo
CARGO_TARGET_DIR ?= target
SUDO ?= $(if $(DESTDIR)$(filter 0,$(shell id -u)),,sudo)

# AWS-LC's default, which .cargo/config.toml changes for the tests.
export AWS_LC_SYS_NO_JITTER_ENTROPY ?= 0

programs = control-plane pop-node meshctl
units = control-plane.service control-signer.service pop-node.service pop-node@.service \
  pop-announce.service pop-floating-address.service voxmesh-gateway.service voxmesh-desk.service \
  voxmesh-proxy.service voxmesh-notify.service voxmesh-backup.service voxmesh-backup.timer voxmesh-backup.path \
  voxmesh-etcd.service voxmesh-database.service voxmesh-database-repair.service voxmesh-database-repair.timer
examples = control-plane.toml control-user.conf pop-node.toml app-node.toml gateway.toml \
  proxy.toml nginx.conf Caddyfile overlay-qos.nft prometheus.yml alerts.yml grafana/*.json
from = $(or $(FROM),$(CARGO_TARGET_DIR)/dist)
to = $(DESTDIR)$(PREFIX)

.PHONY: all deb image install manual pgo release

all:
	$(CARGO) build --locked --profile dist -p control-plane -p meshctl -p pop-node -p desk

pgo:
	$(CARGO) build --locked --profile dist -p control-plane -p meshctl -p pop-node -p desk -p chaos
	deploy/pgo/build "$(CARGO_TARGET_DIR)/dist" "$(CARGO_TARGET_DIR)/pgo"

manual:
	deploy/manual "$(CARGO_TARGET_DIR)/manual"

deb: $(if $(FROM),,all)
	deploy/debian/build "$(from)" "$(CARGO_TARGET_DIR)/deb"

image: $(if $(FROM),,all)
	deploy/image "$(from)" "$(CARGO_TARGET_DIR)/image"

release: manual $(if $(FROM),,pgo)
	MANUAL="$(CARGO_TARGET_DIR)/manual" deploy/release "$(from)" "$(CARGO_TARGET_DIR)/publish"

install: $(if $(FROM),,all)
	$(SUDO) install -D -m 755 -t "$(to)/bin" $(programs:%="$(from)/%")
	test ! -e "$(from)/desk" || $(SUDO) install -m 755 -t "$(to)/bin" "$(from)/desk"
	$(SUDO) install -D -m 644 -t "$(to)/lib/systemd/system" $(units:%=deploy/%)
	$(SUDO) sed -i 's|/usr/local/bin/|$(PREFIX)/bin/|' $(units:%="$(to)/lib/systemd/system/%")
	$(SUDO) install -D -m 755 -t "$(to)/lib/voxmesh/floating-address" deploy/floating-address/*
	$(SUDO) install -D -m 644 deploy/voxmesh.sysusers "$(to)/lib/sysusers.d/voxmesh.conf"
	$(SUDO) install -D -m 644 -t "$(to)/share/doc/voxmesh" $(examples:%=deploy/%)
	manual=$$(mktemp -d) && trap 'rm -rf "$$manual"' EXIT && deploy/manual --or-markdown "$$manual" && \
	  $(SUDO) rm -rf "$(to)/share/voxmesh/manual" && $(SUDO) install -d "$(to)/share/voxmesh" && \
	  $(SUDO) sh -c 'umask 022 && cp -R "$$0" "$$1"' "$$manual" "$(to)/share/voxmesh/manual"
	test -d "$(DESTDIR)/etc/voxmesh" || $(SUDO) install -d "$(DESTDIR)/etc/voxmesh"
ifdef DESTDIR
	install -d "$(DESTDIR)/var/lib/voxmesh"
else
	$(SUDO) systemd-sysusers "$(to)/lib/sysusers.d/voxmesh.conf"
	test -d /var/lib/voxmesh || $(SUDO) install -d -o voxmesh -g voxmesh /var/lib/voxmesh
	test -d /var/lib/voxmesh-desk || $(SUDO) install -d -m 750 -o voxmesh-desk -g voxmesh-desk /var/lib/voxmesh-desk
	test ! -d /run/systemd/system || $(SUDO) systemctl daemon-reload
	@for unit in $(units:%=/etc/systemd/system/%); do test ! -f $$unit || \
	  echo "note: $$unit hides the installed unit: remove it, then systemctl reenable $${unit##*/}"; done
endif
