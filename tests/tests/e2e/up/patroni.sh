#!/bin/sh
# patroni.sh N EXAMPLE: runs database host N of deploy/patroni at 198.51.100.3N, with its files in ./dbN.
# It needs mount and process namespaces of its own.
set -eu
n=$1 example=$2 dir=$PWD/db$1
ip address replace "198.51.100.3$n/24" dev wan
install -d -o postgres "$dir" "$dir/data" "$dir/run"
mkdir -p /run/postgresql
mount --bind "$dir/data" /var/lib/postgresql
mount --bind "$dir/run" /run/postgresql
version=$(basename /usr/lib/postgresql/*)
for file in etcd config.yml; do
  sed -E -e "/CLUSTER=|hosts:/! { s/db1/db$n/; s/10\.9\.0\.1:/10.9.0.$n:/ }" \
    -e 's,10\.9\.0\.0/,198.51.100.0/,; s/10\.9\.0\./198.51.100.3/g; s,/var/lib/etcd,/var/lib/postgresql/etcd,' \
    -e "s,/VERSION/,/$version/," "$example/$file" >"$dir/$file"
done
set -a
# shellcheck source=/dev/null
. "$dir/etcd"
etcd &
# Not by exec: a process 1 that changes its user would outlive unshare.
setpriv --reuid=postgres --regid=postgres --init-groups env -i PATH=/usr/bin patroni "$dir/config.yml"
