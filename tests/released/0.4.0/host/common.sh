# shellcheck shell=bash source-path=SCRIPTDIR
# What the scripts of a host share. Its files have absolute paths, and those below `base` are the same on every machine.
# shellcheck source=../common.sh
source "$(dirname "${BASH_SOURCE[0]}")/../common.sh"
# shellcheck source=../desk/requests.sh
source "$here/desk/requests.sh"
# `up` has processes of its own to end.
last_signal=TERM
exec 9<.
base=/proc/self/fd/9 url=http://localhost:18000 number=+493023125000
export VOXMESH_CONFIG=$base/host/meshctl.toml

desk() { command desk --config $base/host/desk/desk.toml "$@"; }

# shellcheck disable=SC2120 # only the first run has flags
start_host() {
  meshctl up --dir $base/host "$@" >up.log 2>&1 &
  up=$!
  eventually grep -q 'For a new login link' up.log
  eventually curl -fsS --noproxy '*' -o last $url/healthz
}

stop_host() { kill "$up" && wait "$up"; }

is_recording() { curl -fsS --noproxy '*' http://127.0.0.1:18013/status | jq -e '.programs[0].verb == "Record"' >last; }
has_voicemail() { request GET '/v1/inbox?medium=voicemail' && jq -e ".items[$1 - 1]" last >page; }

# The carrier calls from +49305550CALLER1. The menu plays its prompt, and takes a message for desk.
leave_voicemail() { # caller, number of voicemails in desk afterwards
  seq 4000 >audio.ulaw
  sed "s/+493055500/+49305550$1/" caller.xml >speaker.xml
  eventually meshctl routes explain $number --from carrier >last
  phone 21 -sf speaker.xml -cid_str call -s $number 127.20.0.60:5060 &
  eventually is_recording
  pop_admin=127.0.0.1:18012 wait_for_audio 1200
  printf 'MESSAGE sip:caller SIP/2.0\r\nTo: <sip:caller>\r\nCall-ID: call\r\nCSeq: 1 MESSAGE\r\nContent-Length: 0\r\n\r\n' >hang-up
  cat hang-up >/dev/udp/127.20.0.21/5060
  wait $!
  eventually has_voicemail "$2"
}

# Reads all that host.sh has stored. Filters leave out what a start or a restore changes.
read_host() {
  local list
  for list in trunks routes tenants apps domains centres destinations; do ask $list list; done
  ask numbers list --all
  ask menus get main-line
  ask centres get main
  ask_for 'map(del(.shares, .calls_now, .setups_now, .seconds_today))' caps list
  ask_for '{roles: .roles | map(select(.built_in | not)), bindings}' roles list
  ask_for '{begins: .secret[:8]}' apps secret main-line
  meshctl audit verify >last
  eventually ask_for '.calls[0].legs[0] | values | {call_id, from, to, started, ended, cause}' calls find +4930555011
  for list in users contacts telephony-numbers 'revisions?object=queue/sales'; do eventually read_page "/v1/$list" 'select(.items[0])'; done
  eventually read_page /v1/telephony 'select(.access == "write")'
  read_each /v1/contacts /v1/contacts/ID/timeline
  checksum "$(<site/prompt)"
  checksum "/v1/messages/$(<site/voicemail)/attachments/0"
  checksum "/v1/recordings/$(<site/recorded)"
  desk audit verify 2>last
}
