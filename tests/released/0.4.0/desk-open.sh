# shellcheck shell=bash source-path=SCRIPTDIR
# Opens what the release's desk wrote (sqlite, postgres, backup, journal) and reads all of it.
written=$(dirname "$0")/recorded/desk-sqlite.tar.gz
[ "$1" != postgres ] || written=${written%sqlite.tar.gz}postgres.tar.gz
# shellcheck source=clock.sh
source "$(dirname "$0")/clock.sh"
# Nothing has expired yet, and the waiting webhook is due.
set_clock $(($(tar -xzOf "$written" site/written-at) + 600)) "$@"
# shellcheck source=desk/common.sh
source "$(dirname "$0")/desk/common.sh"

log_in() {
  user=again send POST /auth/password "{\"email\": \"agent@example.com\", \"password\": \"an example of a password\", \"code\": \"$(one_time_code)\"}"
}

tar -xzmf "$written" --no-same-owner
case $1 in
  postgres)
    start_postgres
    psql -qv ON_ERROR_STOP=1 -f site/dump.sql $postgres >last
    ;;
  backup)
    rm -r site/desk.sqlite* site/files
    desk restore site/backup >last
    ;;
  journal)
    rm site/desk.sqlite*
    desk restore site/first-backup >last
    serve_desk
    read_page /v1/users 'first(.items[] | select(.name == "Late"))'
    log_in
    user=again send POST /v1/do-not-call-checks '{"number": "+12025550106"}'
    read_page /v1/contacts 'first(.items[] | select(.profile.name == "Spouse" and .legal_hold))'
    exit
    ;;
esac
desk audit verify 2>last
touch accept
serve_desk
read_everything
eventually pick requests.jsonl 'first(.[] | select(.path == "/late").body)'
note 'the webhook that waited'

# Secrets, credentials and refusals still work.
send POST /v1/contact-searches '{"query": "+493023125901"}'
first=$(jq -r '.items[0].id' last)
read_page "/v1/contacts/$first/cards/billing" '[.. | strings | select(contains("example-1"))] | select(.[0])'
log_in
user=again read_page /v1/me
user=again read_own
eventually read_page '/v1/search?query=queued' 'select(.is_complete and .items[0])'
# A restore ends all sessions and links.
if [ "$1" != backup ]; then
  user=agent read_page /v1/me
  user='admin' send POST /auth/link "{\"secret\": \"$(cut -d= -f2 site/admin.link)\"}"
fi
token=site/visitor.token request POST /chat/web/messages --json '{"id": "v2", "text": "large"}'
token=site/visitor.token eventually read_page /chat/web/messages '[.. | strings | select(. == "Size large is noted.")] | select(.[0])'
send POST /v1/contact-searches '{"query": "+493023125907"}'
request POST /v1/conversations --json "$(jq '{contact_id: .items[0].id, channel: "sms"}' last)"
request POST "/v1/conversations/$(jq -r .id last)/messages" --json '{"text": "An offer"}' 2>/dev/null || true
jq -e '{status, reason} | select(.status >= 400)' last >page
mv page last && note 'a message after STOP'
