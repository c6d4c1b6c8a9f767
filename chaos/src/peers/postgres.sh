#!/usr/bin/env bash
# postgres.sh PORT [PRIMARY_PORT]: runs Debian's PostgreSQL on 127.0.0.1 in a temporary directory,
# as a standby if a primary is named. Prints its process id when it is ready. The user desk needs no
# password. When standard input ends, it stops the server and removes the directory.
# FSYNC=off saves time where nothing is measured.
set -euo pipefail

bin=$(find /usr/lib/postgresql -maxdepth 2 -name bin 2>/dev/null | sort -V | tail -n 1 || true)
[ -x "$bin/postgres" ] || { echo "PostgreSQL is missing: apt-get install postgresql" >&2; exit 1; }
# It refuses to run as root.
[ "$(id -u)" != 0 ] || exec setpriv --reuid=nobody --regid=nogroup --clear-groups \
  env -C / TMPDIR=/tmp bash -c "$(cat "$0")" postgres "$@"

# A new database has a thousand files, which are copied three times as fast in memory.
if [ "${FSYNC:-}" = off ] && [ "$(df --output=avail -BG /dev/shm | tail -n 1 | tr -dc 0-9)" -ge 8 ]; then
  export TMPDIR=/dev/shm
fi
dir=$(mktemp -d)
stop() {
  if [ -n "${server:-}" ]; then
    pkill -CONT -P "$server" || true
    kill -CONT "$server" && kill -QUIT "$server" && wait "$server"
  fi 2>/dev/null || true
  rm -rf "$dir"
}
trap stop EXIT
if [ $# = 2 ]; then
  "$bin/pg_basebackup" -h 127.0.0.1 -p "$2" -U desk -D "$dir/data" --write-recovery-conf --checkpoint=fast --no-sync
else
  "$bin/initdb" -D "$dir/data" -U desk --auth=trust --encoding=UTF8 --locale=C.UTF-8 --no-sync >/dev/null
fi
"$bin/postgres" -D "$dir/data" -h 127.0.0.1 -p "$1" -k '' -c max_connections=300 -c "fsync=${FSYNC:-on}" >"$dir/log" 2>&1 &
server=$!
until "$bin/pg_isready" -q -h 127.0.0.1 -p "$1" -U desk -d postgres; do
  kill -0 "$server" || { cat "$dir/log" >&2; exit 1; }
  sleep 0.1
done
echo "$server"
cat >/dev/null
