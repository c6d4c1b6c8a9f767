# shellcheck shell=bash source-path=SCRIPTDIR
# A mesh is set up, filled, called and looked at. What it leaves has a row in every table.
# shellcheck source=common.sh
source "$(dirname "$0")/common.sh"

make_keys
ask dns ds --zone sip.acme.example --key pki/dns.key
for shell in bash elvish fish powershell zsh; do meshctl completions $shell >last; done
mkdir keys
ask control backup-key keys/backup
ask recording keygen keys/recording
ask init --mesh other --host fra1,eu,127.20.0.41 --host sin1,ap,127.20.0.42,pop --operator anna --out other \
  --with phones,apps,shared-port --location fra1=Frankfurt,50.11,8.68 --gateway https://console.acme.example
ask setup other/fra1.host --dir other-fra1
ask init --mesh third --host fra1,eu,127.20.0.41=203.0.113.5 --operator anna --out third
ask setup third/fra1.host --dir third-fra1 --address 127.20.0.43 --metrics-address 127.20.0.43
control-plane signer --dir pki --socket signer.sock >signer.log 2>&1 &
eventually test -S signer.sock
sed -E '/ca\.key/d; s/^#(feature_level_max|seal_with|signer)/\1/' control-1.toml >held.toml
control-plane check --config held.toml
serve 8080
start control-plane control-1
control=$!
eventually get 11 /healthz
# The archive begins with empty tables, so that a restore applies all that follows.
eventually compgen -G 'archive/*/*/tables-*/manifest.json' >/dev/null
eventually ask status
VOXMESH_ENDPOINT=127.20.0.11:7000 VOXMESH_CA=pki/ca.pem VOXMESH_CERT=pki/anna.pem VOXMESH_KEY=pki/anna.key \
  env -u VOXMESH_CONFIG meshctl tenants list >last
ask pki renew

# POPs, trunks, routes
ask token create --pop sin1 --region ap --ttl 2h
pop-node join "$(jq -r .token last)" --dir joined-sin1
ask token create --pop iad1 --region us --ttl 7d
ask token create --pop gru1 --region sa
as='token revoke' ask token revoke "$(jq -r .id last)"
pop-node check --config fra1.toml
# sti.crl is signed by a key that nobody has kept.
sed '/^revocation_lists/s/sti.crl/signed.crl/; s/^#revocation_signers/revocation_signers/' fra1.toml >signed.toml
pop-node check --config signed.toml
start pop-node fra1
pops=($!)
start pop-node sin1
pops+=($!)
start pop-node apps1
pops+=($!)
for host in 1 2 4; do eventually get $host /healthz; done
ask trunks put de --pop fra1 --host 127.20.0.21 --source 127.20.0.21 --default-region DE --may-call any
ask trunks put sg --pop sin1 --host 127.20.0.22 --source 127.20.0.22 --codec PCMU
ask trunks put office --pop fra1 --host 127.20.0.23
ask trunks put full --pop fra1,sin1 --host 127.20.0.24 --port 5080 --transport tcp --source 127.20.1.0/24,::1 \
  --codec opus,G722 --srtp required --low-bandwidth --noise-suppression --max-calls 30 --default-region AT \
  --outbound-auth us:example-1 --inbound-auth them:example-2:acme
ask trunks put --file trunk.toml
ask trunks put gone --pop fra1 --host 127.20.0.26 --dry-run
ask trunks put gone --pop fra1 --host 127.20.0.26
ask trunks delete gone
ask routes put singapore --prefix 65 --to sg
ask routes put emergency --prefix 49112 --to de:1:10,full:2:5
ask routes put --file route.json
ask routes put gone --to de
ask routes delete gone
refused 1 trunks delete sg

# Trunk settings, phone accounts and rate decks
ask trunks put tuned --pop fra1 --host 127.20.0.27 --source 127.20.0.27 --transport tls --like telnyx --default-region DE
mapfile -t settings <settings.txt
as='trunks set tuned' ask trunks set tuned "${settings[@]}"
ask trunks put account --pop sin1 --host 127.20.0.28 --outbound-auth us:example-5 --set health.off=true --set register.on=true \
  --set register.user=acme --set register.domain=telco.example --set register.contact_user=+6562340000 --set register.expires_seconds=600
ask trunks get tuned
ask trunks options
ask_for 'map({(.key): ""}) | add' trunks options
printf 'INVITE sip:1@acme.example SIP/2.0\r\nX-Old: 1\r\n\r\n' >invite
ask trunks headers invite --to tuned --rule 'out drop X-Old'
ask phones add branch --pbx --pop fra1 --number +493023126000 --extension-digits 3 --password example-6
ask phones add desk-21 --pop fra1 --number +493023125021 --password example-7 --set phone.also_ring=branch \
  --set phone.max_devices=2 --set phone.expires_seconds=600 --set phone.keep_alive_seconds=60
ask prices check rates.csv
ask prices import sg rates.csv --valid-from 2020-01-01 --time-zone Europe/Berlin
ask prices import full rates.csv
ask prices import full rates.csv --partial --valid-from 2200-01-01
ask prices import office rates.csv
ask prices import de rates.csv
ask prices delete de
ask prices list
ask routes put cheapest --prefix 6590 --to sg,full --least-cost --call-seconds 60 --exchange EUR=1,USD=0.92 --min-mos 3.6 \
  --min-answer-percent 30 --hours 'full=mon-fri 18:00-08:00' --time-zone Europe/Berlin --share full=20

# A call with sound, which lasts until its caller is told to hang up.
has_routes() { # host, count
  get "$1" /status && jq -e ".view.routes == $2 and ([.links[] | select(.up)] | length == 3)" last >/dev/null
}
eventually has_routes 1 4
eventually has_routes 2 4
seq 4000 >audio.ulaw
phone 22 -sn uas -rtp_echo &
phone 21 -sf caller.xml -cid_str call -s +6562345678 127.20.0.1:5060 &

# Tenants and compliance
ask tenants put acme --max-numbers 500 --max-reserved 20 --end-user business --tag plan=gold
ask tenants put zeta --end-user individual
ask tenants put gone
ask tenants delete gone
ask tenants get acme
ask compliance defaults --country FR
ask compliance defaults --country FR --apply --replace
ask compliance requirements put GB --type local --end-user business --address national --bundle --emergency-address --deadline 20d --note papers
ask compliance requirements put IT --bundle
ask compliance requirements delete IT
ask compliance policies put DE --type local --quarantine 90d --reservation 2h
ask compliance policies put IT --quarantine 60d
ask compliance policies delete IT
ask numbers import-block +442079460000 --count 4 --pool gb
ask numbers allocate --country GB --type local --prefix 4420 --count 3 --tenant acme
ask numbers reject +442079460001
ask compliance records put papers --tenant acme --kind bundle --country GB --number-type local --end-user business \
  --status approved --content-hash 00ff --valid-until +365d
ask compliance records put seat --tenant acme --kind address --country GB --area 20 --status approved
ask compliance records put site --tenant acme --kind emergency-address --country GB --area 20 --status approved
ask compliance records put gone --tenant zeta --kind bundle --country GB --status draft
ask compliance records delete gone
ask compliance records get papers
ask numbers activate +442079460000 --tenant acme --bundle papers --address seat --emergency-address site

# Numbers in every state
ask numbers import-block +493023125000 --count 14 --pool de --carrier telco --tag lot=1
ask numbers import --pool de +496990009000
ask numbers import --pool de --file numbers.txt
ask numbers import --csv blocks.csv --batch 100 --run first
ask numbers allocate +493023125000 +493023125001 +493023125002 +493023125003 +493023125004 +493023125005 +493023125006 --tenant acme --to de
ask numbers allocate --any munich --tenant acme --tag desk=7 --request-id once
ask numbers update +493023125000 --tenant acme --to office:1:3,full:2:4 --tag desk=1
ask numbers suspend +493023125001 --reason unpaid
ask numbers suspend +493023125002 --reason abuse
ask numbers resume +493023125002
ask numbers transfer +493023125002 --from acme --to zeta
ask numbers release +493023125003 --tenant acme
ask numbers release +493023125004 --tenant acme
ask numbers reclaim +493023125004 --tenant acme --to de
ask numbers block +493023125007 --count 2 --reason test
ask numbers unblock +493023125008
ask numbers decommission +493023125009
ask numbers reserve +493023125010 +493023125011 --tenant acme --for 1h
ask numbers reservations extend res-1 --tenant acme --for 2h
ask numbers allocate +493023125011 --reservation res-1 --tenant acme
ask numbers reservations get res-1
ask numbers reserve +493023125012 --tenant zeta
ask numbers reservations cancel res-2 --tenant zeta
ask porting in +492214710000 --tenant acme --from oldtel --pool ported --to de
ask porting event port-3 submitted
ask porting event port-3 exception --reason spelling
ask porting event port-3 submitted
ask porting event port-3 foc-confirmed --foc +3d
ask porting out +493023125005 --tenant acme --to newtel
ask porting out +493023125006 --tenant acme --to newtel
ask porting event port-5 submitted
ask porting event port-5 completed
ask porting event port-5 snapback --dry-run
ask porting event port-4 cancelled --dry-run
ask porting event port-4 rejected --dry-run
ask numbers available --pool de --count 1 --local
ask numbers search --prefix 4930 --tag desk=1 --min-revision 1
ask numbers caller-id +493023125999 --tenant acme --type local --fallback GB --max-staleness 5s
refused 1 numbers release +493023125000 --tenant acme --if-generation 99
refused 1 numbers get nonsense

ask numbers import-block +494066969000 --count 3 --pool wrong
ask numbers move +494066969000 --count 2 --from wrong --to hamburg

# Apps, menus, domains and tokens. A place must be an absolute path; this one is the same on every machine.
ask tenants put acme --max-numbers 500 --max-reserved 20 --end-user business --tag plan=gold --trunks office,desk-21 --destinations +49,+53
mkdir recordings late
ask domains put eu --place /proc/self/cwd/recordings --public-key keys/recording.pub --regions eu
ask domains put late --place /proc/self/cwd/late --public-key keys/recording.pub --regions eu
ask domains put gone --place s3://recordings/gone --public-key keys/recording.pub
ask domains delete gone
ask domains list
echo example-secret-of-an-app >app.secret
web=http://127.20.0.30:8080
ask apps put support --tenant acme --url $web/answer --fallback-url $web/fallback --status-url $web/status \
  --reach '*.acme.example,127.20.0.0/24' --sensitive --domain eu --secret-file app.secret
ask apps put night --tenant acme --url $web/answer --domain late
ask apps secret night --next
ask apps secret night --switch
ask apps secret night --next
ask apps put gone --url $web/answer
ask apps delete gone
ask apps get support
ask menus check menu.toml
ask menus put reception menu.toml --tenant acme --domain eu --secret-file app.secret
ask menus put gone menu.toml
ask menus delete gone
ask menus get reception
ask menus list
ask apps list
ask apps token create night --principal service/night --role tenant-service
jq -r .token last >keys/night-token
ask apps token create support
as='apps token revoke' ask apps token revoke "$(jq -r .id last)"
ask apps token create support --role tenant-service
jq -r .token last >keys/token
ask apps token list support
ask numbers allocate +494066969000 --tenant acme --to app/support,office:1
ask numbers allocate +494066969001 --tenant acme --to app/reception

# Browsers, a contact centre and screening
ask phones create acme-web --browser --signing-key keys/web --pop fra1 --number +493023125001
ask phones create gone --pop fra1
ask phones delete gone
ask tenants set acme --trunks office,desk-21,acme-web
ask centres put centre.toml --tenant acme --etag 0
ask centres get acme
ask centres list
ask menus put hotline hotline.toml --tenant acme --domain eu --events-url $web/events --stay-in-domain --wideband
ask menus get hotline
ask apps set night --wideband
ask apps secret hotline --events
ask screenings put screening.toml --tenant acme
ask screenings get acme
ask screenings list
echo 'rules.one_ring.action = "tag"' | ask screenings put - --tenant zeta
ask screenings delete zeta
ask callers block +4930555002 +4930555009 --tenant acme
echo 030 555003 | ask callers allow --file - --country DE --replace --tenant acme
ask callers delete +4930555009 --tenant acme
ask callers show +4930555002 --tenant acme

# Caps and destinations
ask caps put cuba --trunk de --tenant acme --to CU --calls 30 --setups-per-second 10 --minutes-per-day 2000
ask caps put satellite --to satellite --calls 0
ask caps put gone --calls 1000
ask caps delete gone
ask destinations open --tenant acme +8816 CU
ask destinations close --trunk de LV
ask destinations set --tenant acme --on-change hold --learn-days 3
ask destinations close --trunk full premium
ask destinations delete --trunk full
ask destinations list
eventually ask_for 'select(.[0].shares[0])' caps list

# Access
ask pki revoke service/former --reason left
ask pki revoked
ask roles put desk --grant 'read,allocate:numbers/de/*' --description helpdesk
ask roles put gone --grant 'read:pops/*'
ask roles bind service/portal tenant-service --tenant acme
ask roles bind service/desk desk
ask roles bind service/desk gone
ask roles unbind service/desk gone
ask roles delete gone
ask roles bind user/anna@example.com admin
ask roles bind group/sre operator
ask roles list
ask tokens create --api gone
as='tokens revoke of an API token' ask tokens revoke "$(jq -r .token_id last)"
ask tokens create --api terraform --role admin --ttl 90d
jq -r .token last >keys/api-token
ask apps tokens create hotline --ttl 30d
ask audit list --principal anna --action delete --resource trunks/ --changes-only --newest-first
ask audit list --limit 2
ask audit export audit.ndjson
tail -n 1 audit.ndjson >last && note 'a row of an export'
ask audit verify audit.ndjson
ask audit verify

# What the POPs show of the call, their paths and their router. router.bmp is the beginning of
# pop-node's recording of GoBGP, with 127.20.0.0/24 as the prefix.
exec 3<>/dev/tcp/127.20.0.1/11019
cat router.bmp >&3
eventually page 1 /bgp '.routers[0].neighbors[0] and .ways[0]'
eventually page 1 /status '.calls[0].guardians[0].fresh'
call=$(jq -r '.calls[0].call_id' last)
for pop in 1 2; do
  as="GET /calls/ID at $pop" eventually page $pop "/calls/$call" 'any(.legs[]; .timeline[1].mos and .hop[1].mos)'
done
page 1 /standing
page 1 /paths
get 1 /paths/sin1
ask call list
as='call show' ask call show "$call"
ask drill preview pop-loss fra1
ask drill preview region-loss ap
ask takeover list
ask takeover abort --all
ask path list
ask path explain fra1 sin1
ask path history fra1 sin1
eventually ask path history fra1 sin1 --ago 1s
eventually ask dns show --zone sip.acme.example --region eu --server 127.20.0.11:5353
ask pops
ask pops show fra1
ask sites list
ask sites show fra
ask drill preview pop-loss site:fra
ask apps nodes
ask call find 6562345678
as='call ladder' ask call ladder "$call"
ask trunks show sg
ask routes explain +6562345678 --from de --caller +4930555001
ask_verdict . routes explain +6590123456 --from de --at 2201-01-07T12:00:00Z
# Leaves out what depends on the machine and its load. The trunk `account` never registers, so it has a finding.
steady='select(.missing == {})
  | (.. | objects | (.counted, .softirq_percent, .statuses, .causes, .symptoms, .strangers) | objects) = {}
  | (.. | objects | (.ways, .unreached) | arrays) = []'
finding='.findings |= map(select(.code == "not_registered")) | select(.findings[0])'
# top reaches back a minute, and a slow machine has had the last response before that.
eventually ask_for "$steady | .pops[].facts.trunks[].reflection = null" top --count 1 --every 1s
eventually ask_verdict "$finding | $steady" health
eventually ask_verdict "$finding" doctor
printf 'MESSAGE sip:caller SIP/2.0\r\nTo: <sip:caller>\r\nCall-ID: call\r\nCSeq: 1 MESSAGE\r\nContent-Length: 0\r\n\r\n' >hang-up
cat hang-up >/dev/udp/127.20.0.21/5060
eventually test -s fra1/cdr.jsonl
head -n 1 fra1/cdr.jsonl >last && note 'a call record'

eventually received 'the event call.ended' '.body.type == "call.ended"'

# A carrier that does not follow a failover. The test takes 11 s, so its result is read further down.
ask trunks put fixed --pop fra1 --host 127.20.0.25 --codec PCMU
start_failover_test() {
  phone 25 -sf fixed.xml -rtp_echo &
  callee=$!
  meshctl --output json --timeout 60 trunks test fixed --to +4930901820 --failover --standby sin1 >failover.json 2>failover.log &
  failover=$!
}
eventually grep -qa fixed fra1/view
start_failover_test

# A phone registers, and is then banned for its wrong passwords. A stranger asks, and a closed country is called.
register example-7
eventually ask_for 'select(.[0])' phones list
register wrong -m 11 -r 100 || true
eventually ask_for 'select(.[0])' bans list
ask bans lift 127.20.0.29
printf 'OPTIONS sip:pop SIP/2.0\r\n\r\n' >options
cat options >/dev/udp/127.20.0.1/5060
eventually ask_for 'select(.sources[0])' trunks unknown
ask routes put latvia --prefix 371 --to office
eventually has_routes 1 5
meshctl --output json trace --trunk de --count 1 --for 60s >trace.json &
trace=$!
traced() {
  (phone 21 -sn uac -s +37167123456 -timeout 60 127.20.0.1:5060) || true
  test -s trace.json
}
eventually traced
wait $trace
cp trace.json last && note 'trace'
eventually received 'the event fraud.alarm' '.body.type == "fraud.alarm"'

# A call to a program, recorded with a pause through the calls API.
eventually ask_for 'select(.candidates[0])' routes explain +494066969000 --from de
phone 21 -sf caller.xml -cid_str call -s +494066969000 127.20.0.1:5060 &
caller=$!
eventually received 'the request of a program' '.path == "/answer"'
sid=$(jq -r .body.CallSid last)
is_answered() { api "Calls/$sid.json" && jq -e '.status == "in-progress"' last >/dev/null; }
eventually is_answered
note 'GET Calls/SID.json'
as='GET /status at 4' eventually page 4 /status '.programs[0].verb'
as='call show of a program' eventually ask_for 'select(.halves[0].guardians[0]) | .sound[].legs = []' call show "$sid"
api "Calls/$sid/Recordings.json" RecordingTrack=both RecordingStatusCallback=$web/recorded
note 'POST Calls/SID/Recordings.json'
recording=$(jq -r .sid last)
wait_for_audio 500
api "Calls/$sid/Recordings/$recording.json" Status=paused
note 'POST Calls/SID/Recordings/SID.json'
wait_for_audio 200
api "Calls/$sid/Recordings/Twilio.CURRENT.json" Status=in-progress
api "Calls/$sid/Recordings.json"
note 'GET Calls/SID/Recordings.json'
wait_for_audio 300
cat hang-up >/dev/udp/127.20.0.21/5060
wait $caller
eventually received 'the callback of a call' '.path == "/status"'
eventually received 'the callback of a recording' '.path == "/recorded"'
eventually api "Recordings/$recording.json"
note 'GET Recordings/SID.json'
api "Recordings/$recording.wav"
api Calls/CA0.json 2>/dev/null || note 'an error of the calls API'
ask recording list --tenant acme
as='recording verify' ask recording verify "$recording" --private-key keys/recording
as='recording get' ask recording get "$recording" --private-key keys/recording --to call.wav
ask erase +4930555001 --dry-run
ask erase +37167123456

# Placed calls: one whose document fails, and one whose recording stays on the recorder's disk, because a file is in the way.
touch late/acme
place() { api Calls.json From=+494066969000 To=+493023125000 "$@"; }
phone 23 -sn uas -rtp_echo -m 3 &
place Url=$web/broken Timeout=60
note 'POST Calls.json'
eventually received 'the request for a fallback' '.path == "/fallback"'
token=night-token place Record=true 'Twiml=<Response><Pause length="1"/></Response>'
for event in program.started program.failed program.ended recording.stored; do
  eventually received "the event $event" ".body.type == \"$event\""
done
is_waiting() { get 4 /metrics && grep -q '^pop_recording_upload_failures_total [1-9]' last; }
eventually is_waiting
eventually pick requests.jsonl 'map(select(.body.type == "program.ended")) | length >= 3'

# A callback and a voicemail that stay on the node's disk, because only open.sh listens at this port.
place StatusCallback=http://127.20.0.30:8081/status 'Twiml=<Response><Hangup/></Response>'
eventually compgen -G 'apps1/callbacks/*.json' >/dev/null
sed 's/+493055500/+493055600/' caller.xml >speaker.xml
phone 21 -sf speaker.xml -cid_str call -s +494066969000 127.20.0.1:5060 &
caller=$!
eventually pick requests.jsonl 'first(.[] | select(.path == "/answer" and .body.From == "+4930556001"))'
sid=$(jq -r .body.CallSid last)
eventually is_answered
api "Calls/$sid.json" 'Twiml=<Response><Record maxLength="2" sendTo="http://127.20.0.30:8081/voicemail"/><Pause length="600"/></Response>'
note 'POST Calls/SID.json'
eventually compgen -G 'apps1/callbacks/*.wav' >/dev/null
cat hang-up >/dev/udp/127.20.0.21/5060
wait $caller
pop-node export-voicemail --config apps1.toml voicemail >last
cp voicemail/*.json last && note 'an exported voicemail'
api 'Calls.json?PageSize=5'
note 'GET Calls.json'
api Callers.json Number=+4930555004 List=reported
note 'POST Callers.json'
api Erasures.json Number=+4930555005
note 'POST Erasures.json'

# A blocked caller is screened.
eventually received 'the request for a reputation' '.path == "/score"'
blocked_call
eventually pick fra1/cdr.jsonl 'first(.[] | select(.cause == "screened"))'
note 'the record of a screened call'
eventually ask_for 'select(.calls[0])' calls find --screened

# An agent takes a service's chat over the centre socket, while a supervisor watches.
tell() { echo "$2" >"$1.in"; }
heard() { pick "$1.jsonl" "first(.[] | select($3))" && note "$2"; }
for role in agent service supervisor; do
  ask phones tokens create acme-web --signing-key keys/web --user $role --role $role --skill support=3 --capacity chat=2 --dial +49
  mkfifo $role.in
  python3 centre.py <>$role.in >$role.jsonl 2>$role.log &
  tell $role "$(jq -c '{id: 1, type: "hello", token}' last)"
  eventually heard $role "the login of the $role" '.type == "ok"'
done
tell supervisor '{"type": "watch", "queues": true, "agents": true}'
tell service '{"type": "describe"}'
tell service '{"type": "put", "ticket": "chat-1", "queue": "support", "channel": "chat", "data": {"customer": 42}}'
eventually heard service 'the message centre' '.type == "centre"'
eventually heard service 'the message ticket' '.type == "ticket"'
tell agent '{"type": "waiting"}'
eventually heard agent 'the message waiting' '.type == "waiting"'
eventually ask_for 'select(tostring | contains("chat-1"))' tickets list --tenant acme
ask tickets explain chat-1
tell agent '{"type": "status", "status": "available"}'
eventually heard agent 'the message agent' '.items[0].state == "offered"'
tell agent '{"type": "accept", "ticket": "chat-1"}'
eventually heard supervisor 'the message agents' '.agents[0].items[0].state == "active"'
eventually heard supervisor 'the message queues' '.type == "queues" and any(.queues[]; .channels.chat)'
ask centres show acme
tell agent '{"type": "end", "ticket": "chat-1"}'
tell agent '{"type": "done", "ticket": "chat-1", "code": "Resolved"}'
tell agent '{"id": 2, "type": "hold", "ticket": "none", "on": true}'
eventually heard agent 'the message error' '.type == "error"'
for event in ticket.queued ticket.ended ticket.wrapped agent.interval; do
  # Each goes to the node's sink, and with a further signature to the app's URL.
  eventually received "the event $event" ".body.type == \"$event\" and (.headers | has(\"voxmesh-signature\") | not)"
  eventually received "the app's event $event" ".body.type == \"$event\" and (.headers | has(\"voxmesh-signature\"))"
done

is_rejected() {
  wait "$failover" || true
  jq -es '.[0] | select(.failover.verdict == "rejected") | {failover}' failover.json >last && return
  kill -KILL "$callee" || true
  start_failover_test
  false
}
eventually is_rejected
note 'trunks test --failover'

api Revocations.json User=former-agent
note 'POST Revocations.json'
ask phones tokens create acme-web --signing-key keys/web --user tester --app hotline

# The configuration in files
sed -e "s|TOKEN_KEY|$(openssl pkey -in keys/web -pubout -outform DER | base64 -w0)|" \
  -e '/^RECORDING_KEY/{r keys/recording.pub' -e 'd}' set.toml >keys/set.toml
cp app.secret keys
meshctl --output json diff -f keys/set.toml >last || [ $? = 4 ]
note 'diff of a new set'
ask apply -f keys/set.toml --yes
ask diff -f keys/set.toml --without-secrets
ask export --set shop --out exported
ask diff -f exported/shop --without-secrets
printf 'mesh = "acme"\nset = "trial"\ncaps.trial = { tenant = "zeta", calls = 1000 }\n' >trial.toml
meshctl apply -f trial.toml --yes >last
ask apply --release caps/trial
ask capacity plan --calls 20000 --hold 180s --regions 3 --transcoded 10%
ask capacity plan --calls 20000 --regions 3 --sites 6 --host-cores 16
ask_verdict . capacity

# The HTTP API, with an API token and with a user's session
ask serve --check gateway.toml
start_gateway
meshctl --output json console --at $gateway_url --user anna@example.com >link.json
jq '.link = ""' link.json >last && note 'console --at'
gateway POST /auth/session -c keys/session --json "$(jq '{secret: .link | split("=")[1]}' link.json)"
note 'POST /auth/session'
ask_as_user /v1/whoami
for path in whoami api-tokens pops trunks/de routes tenants/acme numbers/+493023125000 apps/hotline centres screenings \
  'tenants/acme/callers?number=%2B4930555002' 'audit?page_size=2'; do
  gateway GET "/v1/$path"
  note "GET /v1/$path"
done
gateway PUT /v1/caps/web -H 'If-None-Match: *' -H 'Idempotency-Key: once' --json '{"tenant": "zeta", "calls": 5}'
note 'PUT /v1/caps/web'
gateway DELETE /v1/caps/web
note 'DELETE /v1/caps/web'
gateway GET '/v1/centre-stats?tenant=acme'
jq -e '.centre | del(.findings, .offers) | select(.router)' last >page && mv page last && note 'GET /v1/centre-stats'
gateway GET /v1/trunks/none 2>/dev/null || note 'an error of the HTTP API'
ask tokens list --api

# Each metric with the names of its labels, but for those that only a busy machine brings out.
for host in 1 4 11; do
  get $host /metrics
  grep -vE '^(#|$|control_(disk_stalls|connections_refused|pops_found|watchers_cut|tables_merge))' last >metrics
  jq -Rn 'reduce inputs as $line ({}; .[$line | match("\\w+").string] += ([$line | scan("(\\w+)=\"") | {(.[0]): ""}] | add // {}))' metrics >last
  note "GET /metrics at $host"
done

ask pop cordon sin1
ask pop uncordon sin1
ask pop cordon site:fra
ask pop uncordon site:fra
ask pop drain sin1 --wait-at-most 60s
copied() { grep -qa last-route fra1/view && grep -qa last-route apps1/view; }
ask routes put last-route --prefix 1 --to de
eventually copied
kill -KILL "${pops[@]}"

# Control nodes come and go.
for node in 2 3; do
  ask token create --control $node --region us
  control-plane join "$(jq -r .token last)" --dir joined-$node
  ask control members add $node --address 127.20.0.1$node:7000 --region us
  sed "s/NODE/$node/g" joining.toml >control-$node.toml
  sed 's/^join = .*/&\nauto_promote = true/' control-$node.toml >promoted.toml
  control-plane check --config promoted.toml >last
  start control-plane control-$node
  eventually get 1$node /healthz
done
eventually ask control members promote 2
eventually ask control members replace 2 3 --wait 30
eventually ask control transfer-leader 3 --endpoint 127.20.0.11:7000,127.20.0.13:7000
eventually ask control transfer-leader 1 --endpoint 127.20.0.11:7000,127.20.0.13:7000
eventually ask control members demote 3
eventually ask control members update 3 --address 127.20.0.13:7000 --region us --priority -1
eventually ask control members remove 3
ask control members list
refused 1 control raise-feature-level 6
eventually ask control status

# The node dies with a change that its log and the archive have, and its tables not yet.
ask control backup --to backup
ask control backup --to sealed --seal-with keys/backup.pub
cp pki/ca.pem keys/
ask tenants put after-the-backup
eventually grep -rqa --include='*.log' after-the-backup archive
kill -KILL $control
wait $control || true
refused 3 tenants list --timeout 1
ask control backup --to offline --data-dir data
ask control restore --from offline --data-dir survivor --mesh acme --node 1 --voters 1,2,3
ask control recover --plan plan.json --data-dir survivor
ask control recover --apply plan.json --data-dir survivor

# Another mesh, whose POP has so large a copy that it appends the next change to a journal.
sed 's/"data"/"data-large"/; /^\[backup/,/^rotate/d' control-1.toml >large-control.toml
start control-plane large-control
control=$!
eventually ask status
sed 's/^data_dir.*/data_dir = "large"/' fra1.toml >large.toml
start pop-node large
pop=$!
eventually get 1 /healthz
meshctl trunks put de --pop fra1 --host 127.20.0.21 >last
{ echo Prefix,Rate,Currency && seq -f '49%.0f,0.01,EUR' 100000 170000; } >large.csv
meshctl prices import de large.csv >last
is_large() { [ "$(stat -c %s large/view)" -gt 131072 ]; }
eventually is_large
meshctl routes put in-the-journal --prefix 49 --to de >last
eventually grep -qa in-the-journal large/view.journal
kill -KILL $pop
wait $pop || true

# A call ends after its standby and the control node have died, so its CDR stays provisional.
meshctl pki issue --ca pki --kind pop --name sin1 --region ap --out pki >last
sed 's/^data_dir.*/data_dir = "standby"/; /^.tls.$/,/^key/ { s/joined-sin1/pki/; /^key/s/pem/key/; }; /^.apps.$/,$d' sin1.toml >standby.toml
sed 's/^data_dir.*/data_dir = "lonely"/' fra1.toml >lonely.toml
meshctl trunks put de --pop fra1 --host 127.20.0.22 --source 127.20.0.21 --codec PCMU --may-call any >last
meshctl prices delete de >last
start pop-node standby
standby=$!
start pop-node lonely
pop=$!
is_linked() { get 1 /status && jq -e '.view.routes == 1 and any(.links[]; .up)' last >/dev/null; }
eventually is_linked
phone 22 -sn uas -rtp_echo &
phone 21 -sf caller.xml -cid_str call -s +4930901820 127.20.0.1:5060 &
is_guarded() { get 1 /status && jq -e '.calls[0].guardians[0].fresh' last >/dev/null; }
eventually is_guarded
wait_for_audio 200
kill -KILL $control $standby
cat hang-up >/dev/udp/127.20.0.21/5060
eventually pick lonely/provisional.jsonl '.[0].ended'
kill -KILL $pop
