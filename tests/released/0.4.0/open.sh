# shellcheck shell=bash source-path=SCRIPTDIR
# Opens one of the things that the release wrote (data, backup, archive, copy, journal, events, callbacks, recordings,
# provisional) and reads all of it. Filters leave out only what is not stored, or what opening it changes.
# shellcheck source=common.sh
source "$(dirname "$0")/common.sh"

mkdir written
tar -xzmf "$here/recorded/written.tar.gz" --no-same-owner -C written
mv written/keys .
make_keys
rm answers

case $1 in
  copy)
    # No control node runs: the POP has nothing else to route this call by.
    mkdir fra1
    mv written/fra1/view fra1
    start pop-node fra1
    eventually get 1 /healthz
    get 1 /status
    jq .view <<<"$(<last)" >view && mv view last && note 'the view'
    phone 23 -sn uas &
    (phone 21 -sn uac -s 03023125000 -timeout 60 -timeout_error 127.20.0.1:5060)
    eventually test -s fra1/cdr.jsonl
    jq '{to, trunk_in, trunk_out, status, price}' fra1/cdr.jsonl >last && note 'the call'
    register example-7
    # The rules of the trunk close this country.
    (phone 21 -sn uac -s +37167123456 -timeout 60 127.20.0.1:5060) || true
    eventually pick fra1/cdr.jsonl '.[1] | values | {to, cause, status}'
    note 'the refused call'
    blocked_call
    eventually pick fra1/cdr.jsonl '.[2] | values | {from, cause, status}'
    note 'the screened call'
    exit
    ;;
  journal)
    # Only the journal has the route.
    mv written/large fra1
    start pop-node fra1
    eventually get 1 /healthz
    get 1 /status
    jq -e '.view | select(.routes == 1)' <<<"$(<last)" >view && mv view last && note 'the view'
    exit
    ;;
  callbacks)
    mkdir apps1
    mv written/apps1/{view,callbacks,callbacks.key} apps1
    pop-node export-voicemail --config apps1.toml voicemail >last
    cp voicemail/*.json last && note 'the exported voicemail'
    cat voicemail/*.wav | sha256sum | jq -R . >last && note 'its sound'
    serve 8081
    eventually curl -fsS --noproxy '*' -o last http://127.20.0.30:8081
    start pop-node apps1
    for path in /status /voicemail; do
      eventually pick requests.jsonl "first(.[] | select(.path == \"$path\")) | {body, key: .headers[\"idempotency-key\"]}"
      note "POST $path"
    done
    exit
    ;;
  events)
    # The destination is back, and gets all that waited for it.
    mkdir -p {fra1,apps1}/outbox
    for node in fra1 apps1; do mv written/$node/outbox/backlog $node/outbox; done
    waiting=$(jq -s 'unique_by(.id) | length' {fra1,apps1}/outbox/backlog/*.jsonl)
    serve 8081
    start pop-node fra1
    start pop-node apps1
    eventually pick requests.jsonl "map(.body) | unique_by(.id) | select(length == $waiting)"
    note 'the events'
    exit
    ;;
  recordings)
    # No control node runs: the node knows tokens, apps and domains from its copy. It stores the recording that waited.
    mkdir apps1 late
    mv written/apps1/{view,recordings} apps1
    mv written/recordings .
    start pop-node apps1
    eventually get 4 /healthz
    eventually compgen -G 'late/acme/*/*/*.end' >/dev/null
    for place in recordings:token late:night-token; do
      token=${place#*:}
      place=${place%:*}
      as="recording list in $place" ask recording list --place "$PWD/$place"
      recording=$(jq -r '.[0].id' last)
      as="recording get in $place" ask recording get "$recording" --place "$PWD/$place" --private-key keys/recording --to "$place.wav"
      sha256sum <"$place.wav" | jq -R . >last && note "the sound in $place"
      api "Recordings/$recording.json"
      note "GET Recordings/SID.json in $place"
      api "Recordings/$recording.wav"
      cmp last "$place.wav"
    done
    exit
    ;;
  provisional)
    # No other POP bills the call.
    mkdir fra1
    mv written/lonely/provisional.jsonl fra1
    start control-plane control-1
    eventually get 11 /healthz
    start pop-node fra1
    eventually pick fra1/cdr.jsonl '.[0]'
    note 'the CDR'
    exit
    ;;
  data)
    mv written/data .
    ask control verify --data-dir data
    ask audit verify written/audit
    ;;
  archive)
    ask control restore --from written/archive --to-revision 40 --data-dir earlier --mesh acme --node 1 --voters 1
    ask control restore --from written/archive --data-dir data --mesh acme --node 1
    ;;
  backup)
    ask control restore --from written/sealed --open-with keys/backup --signed-by operator/anna --ca keys/ca.pem \
      --data-dir unsealed --mesh acme --node 1
    ask control restore --from written/backup --data-dir data --mesh acme --node 1
    ;;
esac

start control-plane control-1
eventually get 11 /healthz
ask_for '.members' control members list
ask_for 'map(del(.alive, .silent_ms, .calls, .view_revision))' pop list
ask trunks list
ask routes list
ask tenants list
ask numbers blocks
ask numbers pools
ask numbers list --all
ask numbers reservations list
ask porting list
ask compliance requirements list
ask compliance policies list
ask compliance records list
ask_for '{roles: .roles | map(select(.built_in | not)), bindings}' roles list
ask token list
ask pki revoked
ask_for 'map(del(.alive, .silent_ms, .calls, .view_revision))' apps nodes
ask prices list
ask apps list
ask domains list
ask_for 'map(del(.shares, .calls_now, .setups_now, .seconds_today))' caps list
ask destinations list
ask centres list
ask screenings list
ask tokens list --api
meshctl audit export - | jq -s '[.[0], .[79]]' >last && note 'audit rows'
meshctl audit verify >last

# A list finds a row under any key. These find it only under the key that it was stored with.
ask numbers get +493023125000
ask numbers reservations get res-1
ask porting get port-3
ask tenants get acme
ask trunks get desk-21
ask apps get support
ask menus get reception
ask apps token list support
ask_for '{begins: .secret[:8]}' apps secret support
ask_for '{begins: .secret[:8]}' apps secret night --switch
ask menus get hotline
ask apps tokens list hotline
ask centres get acme
ask screenings get acme
for number in +493055500{2,3,4}; do ask callers show "$number" --tenant acme; done
ask_for 'del(.revision)' diff -f keys/set.toml
ask_for '{allowed}' roles explain group/sre read trunks/de
start_gateway
note 'GET /v1/whoami'
ask_as_user /v1/whoami
gateway GET /v1/pops
jq -e 'first(.. | .location? | objects)' <<<"$(<last)" >page && mv page last && note 'the location of a POP'
ask compliance records get papers
ask_for '{allowed}' roles explain service/desk allocate numbers/de/493023125000
for change in 'trunks delete pbx' 'routes delete singapore' 'pop uncordon sin1' 'roles unbind service/desk desk' 'roles delete desk' \
  'prices delete sg' 'caps delete cuba' 'destinations delete --trunk de' 'apps delete night' 'domains delete late' \
  'compliance policies delete DE --type local' 'compliance requirements delete GB --type local --end-user business'; do
  # shellcheck disable=SC2086 # a list of words
  meshctl $change >last
done
# A request is remembered, and ids go on where they were.
ask numbers allocate --any munich --tenant acme --tag desk=7 --request-id once
ask_for '{id}' numbers reserve +493023125013 --tenant acme
# Only a POP's copy shows whose tokens are revoked.
start pop-node fra1
eventually grep -qa former-agent fra1/view
eventually ask_verdict '.trunks[] | select(.trunk == "fixed")' drill preview pop-loss fra1
