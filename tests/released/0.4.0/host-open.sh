# shellcheck shell=bash source-path=SCRIPTDIR
# Starts the release's host from its `directory`, or from its `backup` and recovery key alone, and reads all of it.
written=$(dirname "$0")/recorded/host.tar.gz
# shellcheck source=clock.sh
source "$(dirname "$0")/clock.sh"
# No certificate or session has expired yet.
set_clock $(($(tar -xzOf "$written" site/written-at) + 600)) "$@"
# shellcheck source=host/common.sh
source "$(dirname "$0")/host/common.sh"

tar -xzmf "$written" --no-same-owner
if [ "$1" = backup ]; then
  rm -r host recordings
  meshctl restore --dir $base/host --from backups --key site/recovery.key >restore.log 2>&1
fi
start_host
# The erasure came after the backup.
is_erased() { ! grep -q +4930555021 host/pop/data/cdr.jsonl && [ "$(find recordings -name '*.end' | wc -l)" = 1 ]; }
eventually is_erased
read_host

# Credentials still work, and so does the way from the carrier through the menu to desk. A restore ends sessions.
[ "$1" = backup ] || user=agent request GET /v1/me
user=again request POST /auth/password --json '{"email": "agent@example.com", "password": "an example of a password"}'
leave_voicemail 3 2
meshctl backup >last
