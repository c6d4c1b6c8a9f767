# shellcheck shell=bash source-path=SCRIPTDIR
# What desk's scripts share. desk's directory is `site`.
# shellcheck source=../common.sh
source "$(dirname "${BASH_SOURCE[0]}")/../common.sh"
# shellcheck source=requests.sh
source "$here/desk/requests.sh"
# PostgreSQL has processes of its own to end.
last_signal=TERM
url=http://127.20.0.50:8445 postgres=postgres://desk@127.20.0.51/postgres
# Python cannot sleep under faketime.
env -u LD_PRELOAD python3 "$here/desk/peers.py" 2>peers.log &
make_web_certificate IP:127.20.0.30
export SSL_CERT_FILE=$PWD/web.pem
env -u LD_PRELOAD python3 "$here/desk/mail.py" 2>mail.log &

desk() { command desk --config "${site:-site}/desk.toml" "$@"; }

serve_desk() {
  # A job that finds nobody there waits long for its next attempt.
  eventually curl -fsS --noproxy '*' -o last http://127.20.0.30:8080/ready
  command desk --config site/desk.toml serve >desk.log 2>&1 &
  server=$!
  eventually curl -fsS --noproxy '*' -o last $url/healthz
}

stop_desk() { kill "$server" && wait "$server"; }

start_postgres() {
  local bin user=(env -u LD_PRELOAD -C /)
  bin=$(find /usr/lib/postgresql -maxdepth 2 -name bin | sort -V | tail -n 1)
  # It refuses to run as root.
  [ "$(id -u)" != 0 ] || user+=(setpriv --reuid=nobody --regid=nogroup --clear-groups)
  chmod a+x .
  mkdir -m 777 postgres
  "${user[@]}" "$bin/initdb" -D "$PWD/postgres/data" -U desk --auth=trust --encoding=UTF8 --locale=C.UTF-8 --no-sync >postgres.log
  "${user[@]}" "$bin/postgres" -D "$PWD/postgres/data" -h 127.20.0.51 -k '' -c fsync=off >postgres.log 2>&1 &
  eventually "$bin/pg_isready" -qd $postgres
}

one_time_code() {
  python3 -c 'import hmac, time
tag = hmac.digest(b"12345678901234567890", int(time.time() // 30).to_bytes(8), "sha1")
print(f"{int.from_bytes(tag[tag[-1] & 15:][:4]) % 2**31 % 10**6:06}")'
}

# Reads all that desk.sh has stored, about the time in site/written-at.
read_everything() {
  local at period path week call=00000000000000000000000000000001 id
  at=$(<site/written-at)
  period="from=$(((at - 86400) * 1000))&to=$(((at + 60) * 1000))"
  week=$(<site/week)
  for path in users documents contacts 'conversations?state=closed' cases articles campaigns/spring/attempts \
    do-not-call-lists evaluations erasures channels colleagues connectors "tickets?$period"; do
    read_page "/v1/$path" 'select(.items[0])'
  done
  read_page /v1/tokens 'select(.items[0]) | del(.items[].used_at)'
  for path in settings case-types workforce "rosters/$week" "forecasts/support?week=$week" "adherence?$period" "report?$period" \
    "text-report?$period" "quality-report?$period" "calls/$call" "calls/$call/transcript" articles/returns; do
    read_page "/v1/$path"
  done
  read_page /v1/campaigns/spring 'del(.today, .problem)'
  read_each /v1/contacts /v1/contacts/ID
  read_each /v1/contacts /v1/contacts/ID/timeline
  read_each '/v1/conversations?state=closed' /v1/conversations/ID
  read_each '/v1/conversations?state=waiting' /v1/conversations/ID
  read_each /v1/cases /v1/cases/ID
  read_each /v1/evaluations /v1/evaluations/ID
  read_each /v1/erasures /v1/erasures/ID
  # These find a row only under the keyed hash that it was stored with.
  for path in example +493023125901; do send POST /v1/contact-searches "{\"query\": \"$path\"}"; done
  send POST /v1/article-searches '{"query": "Can I return it?", "language": "en"}'
  checksum "/v1/messages/$(<site/attached)/attachments/0"
  for id in $(<site/recorded); do checksum "/v1/recordings/$id"; done

  for path in labels views ratings rule-failures bot/drafts bot/publications bot/tests bot/unanswered campaigns/spring/leads \
    'revisions?object=channel/bridge' 'inbox?view=resolved'; do
    read_page "/v1/$path" 'select(.items[0])'
  done
  for path in setup bot "bot/runs/$(<site/run)" "report?$period&group=agent" "conversations/$(<site/mail)"; do read_page "/v1/$path"; done
  read_page "/v1/conversations/$(<site/chat)"
  read_page "/v1/conversations/$(<site/chat)/visitor" 'del(.is_online)'
  read_page /v1/duplicates 'select(.items | length == 1)'
  send POST /v1/call-searches
  # The index is loaded after the start.
  eventually read_page '/v1/search?query=broken' 'select(.is_complete and .items[0])'
  checksum "$(<site/prompt)"
  checksum "$(<site/image)"
  checksum "/v1/messages/$(<site/voicemail)/attachments/0"
  request GET /help/en/hours
  grep -q 'Open from nine' last
}

# Reads what needs a session.
read_own() {
  send POST /v1/do-not-call-checks '{"number": "+12025550105"}'
  read_page /v1/notifications 'select(.items[0])'
  read_page "/v1/conversations/$(<site/mail)/draft" 'select(.reply == "Not sent yet")'
  read_page '/v1/inbox?view=mine' 'select(.items[0])'
}
