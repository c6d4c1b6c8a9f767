# shellcheck shell=bash
# Sourced by the scripts that unpack a program from Debian sid with the libraries it needs. It changes to a
# temporary directory beside $dir that has the index of sid. Nothing is installed.

die() { printf '%s: %s\n' "$0" "$*" >&2; exit 1; }

: "${dir:?}"
# shellcheck disable=SC2016 # apt fills these in
mirror=${DEBIAN_MIRROR:-$(apt-get indextargets --no-release-info --format '$(RELEASE) $(REPO_URI)' |
  awk -v ours="$(. /etc/os-release && echo "$VERSION_CODENAME")" '$1 == ours && !seen++ { print $2 }')}
[ -n "$mirror" ] || die "apt's sources name no mirror of Debian: set DEBIAN_MIRROR"

mkdir -p "$(dirname "$dir")"
work=$(mktemp -d "$dir.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work" || exit
mkdir -p etc/{apt.conf,preferences,sources.list}.d lists/partial archives/partial root
touch status
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg target=Packages] $mirror sid main" >etc/sources.list

# Of the machine's settings apt keeps only those for its mirror: no hooks, pins or installed packages.
{
  apt-config dump --no-empty Acquire::{http,https,Check-Date,Check-Valid-Until}
  cat <<EOF
Dir::Etc::main "/dev/null";
Dir::Etc::parts "$work/etc/apt.conf.d";
Dir::Etc::preferences "$work/etc/preferences";
Dir::Etc::preferencesparts "$work/etc/preferences.d";
Dir::Etc::sourcelist "$work/etc/sources.list";
Dir::Etc::sourceparts "$work/etc/sources.list.d";
Dir::State "$work";
Dir::State::status "$work/status";
Dir::Cache "$work";
APT::Architectures "$(dpkg --print-architecture)";
APT::Sandbox::User "$(id -un)";
Acquire::Retries "3";
EOF
} >apt.conf
export APT_CONFIG=$work/apt.conf LC_ALL=C
apt-get -q --error-on=any update ||
  die "no index of sid from $mirror; if a key is unknown, upgrade debian-archive-keyring"

# The names of libraries change with their versions, so they are looked up. No solver is asked: in sid
# a package is often not installable because of something that is not needed here.
libraries_of() { apt-cache depends --important "$@" | awk '$1 ~ /Depends:$/ && $2 ~ /^z?lib/ { print $2 }'; }

# Unpacks into ./root, and changes to it.
unpack() { # libraries, packages…
  local wanted=$1 known='' package
  shift
  while [ "$wanted" != "$known" ]; do
    known=$wanted
    # shellcheck disable=SC2086 # a list of words
    wanted=$({ echo "$known" && libraries_of $known; } | sort -u)
  done
  # shellcheck disable=SC2086 # a list of words
  apt-get -q download "$@" $wanted
  for package in *.deb; do dpkg-deb -x "$package" root; done
  cd root || exit
  loader=$(find usr/lib -type f -name 'ld-linux*.so.*' -print -quit)
}

# Writes ./PROGRAM, which runs it with sid's libraries, and moves the result to $dir.
finish() { # program
  cat >"$1" <<EOF
#!/bin/sh
here=\$(dirname "\$0")
exec "\$here/$loader" --library-path "\$here/${loader%/*}:\$here/usr/lib" "\$here/usr/sbin/$1" "\$@"
EOF
  chmod +x "$1"
  "./$1" -V
  mv -T "$work/root" "$dir"
}
