# shellcheck shell=bash source-path=SCRIPTDIR
# A host of `meshctl up` is set up, connected, called and backed up.
# shellcheck source=clock.sh
source "$(dirname "$0")/clock.sh"
set_clock "$RECORDING_TIME"
# shellcheck source=host/common.sh
source "$(dirname "$0")/host/common.sh"

make_web_certificate DNS:voice.acme.example,DNS:fra1.acme.example,DNS:console.acme.example,IP:127.20.0.60
meshctl proxy --check proxy.toml >last
sed '/^acme/d; s/^#tls/tls/' proxy.toml >own.toml
meshctl proxy --check own.toml >last
mkdir planned backups recordings site
for source in acme files proxy self-signed; do
  sed "/\"$source\"/s/^#//" host.toml >planned/host.toml
  meshctl up --dir planned --dry-run >last 2>planned.log
done

mapfile -t ports < <(sed -n '/^\[ports/,$s/\(.*\) = /--port=\1=/p' host.toml | grep -v 'http\|member')
start_host --admin anna@example.com --country DE --address 127.20.0.60 "${ports[@]}" --backup-to $base/backups --backup-keep 1
mv host/recovery.key site
eventually compgen -G 'backups/*.backup' >/dev/null
meshctl recordings keygen host/desk/home.key >last
meshctl domains put home --place $base/recordings --public-key host/desk/home.key.pub >last
meshctl apps set main-line --domain home >last
ask connect --host 127.20.0.21 --number '030 23125000' --countries AT --minutes-per-day 100 --outbound-auth acme:example-1 --no-test
stop_host
# A later run keeps an operator's own keys.
printf '[recordings]\nplace = "%s"\nkeys = ["home.key"]\n' $base/recordings >>host/desk/desk.toml
start_host
desk token everything --scopes contacts,conversations,edit_contacts,recordings,supervise,admin,privacy >site/desk.token

# An administrator's changes, which desk stores in the mesh
put_object() { eventually send PUT "/v1/telephony/$1" "$(jq -n --arg text "$2" '{$text}')"; }
make_sound
upload POST /v1/prompts @sound.wav
prompt=$(jq -r .url last)
echo "/files/${prompt#*/files/}" >site/prompt
put_object calendar/office 'time_zone = "Europe/Berlin"
hours = "mon-fri 9-18"'
put_object queue/sales 'calendar = "office"'
put_object screening/rules 'rules.one_ring.action = "tag"'
put_object menu/main-line "languages = ['en']
steps.start = { play.en = '$prompt', say.en = 'Speak.', voicemail = 'http://127.0.0.1:18009/mesh/voicemail?queue=support' }"
eventually compgen -G 'host/pop/data/apps/menu-files/*' >/dev/null
send PUT /v1/telephony-numbers/%2B493023125000 '{"menu": "main-line"}'
send POST /v1/calendar-previews '{"text": "time_zone = \"UTC\"\nhours = \"mon-fri 9-18\""}'
send POST /v1/users '{"email": "agent@example.com", "name": "Agent", "rights": {"roles": ["agent"]}}'
request POST "/v1/users/$(jq -r .id last)/link" --json '{}'
user=agent request POST /auth/link --json "$(jq '{secret: .secret | split("=")[1]}' last)"
user=agent request PUT /v1/me/password --json '{"password": "an example of a password"}'

# Two callers leave a message. The second is erased after the backup.
leave_voicemail 1 1
request GET "/v1/conversations/$(jq -r .conversation.id page)"
jq -er 'first(.. | objects | select(.attachments[0]?) | .id)' last >site/voicemail
is_stored() { meshctl --output json recordings list --domain home | jq -er '.[0].id' >site/recorded && request GET "/v1/recordings/$(<site/recorded)"; }
eventually is_stored
leave_voicemail 2 2
has_both() { [ "$(find recordings -name '*.end' | wc -l)" = 2 ] && grep -q +4930555021 host/pop/data/cdr.jsonl; }
eventually has_both

ask hosts list
ask sites list
curl -fsS --noproxy '*' -o last http://127.0.0.1:18014/status && note 'GET /status of the proxy'
curl -fsS --noproxy '*' http://127.0.0.1:18014/metrics | grep -v '^proxy_drops' >metrics
note_metrics 'GET /metrics of the proxy'
read_host
meshctl backup --check --to backups >last
ask backup
request POST /v1/contact-searches --json '{"query": "+4930555021"}'
request POST "/v1/contacts/$(jq -r '.items[0].id' last)/erasure" --json '{}'
send POST /v1/users '{"email": "late@example.com", "name": "Late", "rights": {"roles": ["agent"]}}'
eventually read_page /v1/erasures 'select(.items[0].finished_at)'
# Each file that desk writes from now on has its copy beside the backup.
is_copied() {
  grep -qs . host/desk/files/erasures/* && meshctl backup --if-due >last &&
    compgen -G 'backups/erasures-*/*' >last
}
eventually is_copied
stop_host
date +%s >site/written-at
