# shellcheck shell=bash
# What the scripts share. Each runs in an empty directory with the programs in PATH, and leaves the
# file `answers`: a question as a JSON string, then its answer, in turns.
set -Eeuo pipefail
here=$(dirname "${BASH_SOURCE[0]}")
cp "$here"/given/* .
sed -i "s|PWD|$PWD|" control-1.toml
unset "${!VOXMESH_@}"
# `meshctl init` writes below XDG_CONFIG_HOME.
export VOXMESH_CONFIG=meshctl.toml XDG_CONFIG_HOME=$PWD/config
echo "whsec_$(head -c 32 /dev/urandom | base64)" >webhook.secret

finish() {
  [ $? = 0 ] || tail -n 8 last ./*.log >&2 || true
  # shellcheck disable=SC2046 # a list of process ids
  { kill -"${last_signal:-KILL}" $(jobs -p) || true; wait; } 2>/dev/null
}
trap finish EXIT
trap 'echo "failed: $BASH_COMMAND (lines $LINENO ${BASH_LINENO[*]})" >&2' ERR

# Notes the file `last` as the answer to a question.
note() { printf '"%s"\n%s\n' "$1" "$(<last)" >>answers; }
# `as` names a question whose words differ from run to run.
ask() { meshctl --output json --timeout 60 "$@" >last && note "${as:-$*}"; }
# The same, through a filter of jq, which must not give false or null.
ask_for() { meshctl --output json --timeout 60 "${@:2}" | jq -e "$1" >last && note "${as:-${*:2}}"; }
# For a command whose exit code 1 is a verdict. Its filtered answer must not be false or null.
ask_verdict() {
  { meshctl --output json --timeout 60 "${@:2}" || [ $? = 1 ]; } | jq -e "$1" >last && test -s last && note "${as:-${*:2}}"
}
refused() { # exit code, arguments…
  local code=0
  meshctl --output json "${@:2}" 2>last || code=$?
  [ $code = "$1" ] && note "${*:2}"
}
get() { curl -fsS --noproxy '*' --max-time 30 "http://127.20.0.$1:9090$2" >last; }
# Notes a page if it meets a condition of jq.
page() { get "$1" "$2" && jq -e "${3:-.}" last >/dev/null && note "${as:-GET $2}"; }

# It counts the uptime, because scripts move their clock.
eventually() {
  local began uptime
  IFS=. read -r began _ </proc/uptime
  until "$@" 2>waiting.log; do
    IFS=. read -r uptime _ </proc/uptime
    [ $((uptime - began)) -lt 120 ] || { echo "never came true: $*" >&2; return 1; }
    sleep 0.2
  done
}

start() { "$1" --config "$2.toml" >"$2.log" 2>&1 & }

make_keys() {
  ask pki init --mesh acme --out pki
  ask pki issue --ca pki --kind control --name 1 --region eu --ip 127.20.0.11 --days 30 --out pki --force
  ask pki issue --ca pki --kind operator --name anna --region eu --out pki
  ask pki issue --ca pki --kind pop --name fra1 --region eu --out pki
  ask pki issue --ca pki --kind pop --name apps1 --region eu --out pki
  ask pki issue --ca pki --kind service --name console --region eu --out pki
  ask dns keygen --zone sip.acme.example --out pki/dns.key
  openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out pki/stir.key
}

make_web_certificate() { # alternative names
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=web -addext "subjectAltName=$1" \
    -addext basicConstraints=critical,CA:FALSE -keyout web.key -out web.pem 2>last
}
# Notes each metric in the file `metrics` with the names of its labels.
note_metrics() {
  grep -vE '^(#|$)' metrics |
    jq -Rn 'reduce inputs as $line ({}; .[$line | match("\\w+").string] += ([$line | scan("(\\w+)=\"") | {(.[0]): ""}] | add // {}))' >last
  note "$1"
}

phone() { exec sipp -i "127.20.0.$1" -mi "127.20.0.$1" -p 5060 -m 1 -aa -nostdin "${@:2}" >"phone-$1.log" 2>&1; }
register() { (phone 29 -sf register.xml -s desk-21 -au desk-21 -ap "$1" -timeout 60 "${@:2}" 127.20.0.1:5070); }
# A call from a number that the tenant has blocked.
blocked_call() {
  sipp -sd uac | sed 's/sip:sipp@/sip:+4930555002@/' >blocked.xml || true
  (phone 21 -sf blocked.xml -s +493023125000 -timeout 60 127.20.0.1:5060) || true
}

received_packets() {
  curl -fsS --noproxy '*' "http://${pop_admin:-127.20.0.1:9090}/metrics" | awk '/^pop_rtp_received_packets_total/ { sum += $NF } END { print sum + 0 }'
}
has_received() { [ "$(received_packets)" -ge "$1" ]; }
wait_for_audio() { eventually has_received $(($(received_packets) + $1 / 20)); } # milliseconds

serve() { python3 server.py "$1" >server.log 2>&1 & }
# Puts what a filter of jq finds in the list of a file's lines into `last`, or fails.
pick() { jq -es "$2" "$1" >last; }
# Notes the first request to the web server that meets a condition of jq.
received() { pick requests.jsonl "first(.[] | select($2))" && note "$1"; }

# A request to the calls API, with the token in the file of `keys` that `token` names.
api() { # path, form fields…
  local field form=()
  for field in "${@:2}"; do form+=(--data-urlencode "$field"); done
  curl -sS --fail-with-body --noproxy '*' --max-time 30 -u ":$(<"keys/${token:-token}")" "${form[@]}" \
    "http://127.20.0.4:8480/2010-04-01/Accounts/ACacme/$1" >last
}

gateway_url=https://127.20.0.11:8443
# A request to the gateway, with the API token.
gateway() { # method, path, arguments of curl…
  curl -sS --fail-with-body --noproxy '*' --max-time 30 --cacert pki/ca.pem -H "Authorization: Bearer $(<keys/api-token)" \
    -X "$1" "${@:3}" "$gateway_url$2" >last
}
# Notes a page of the gateway that is read with a user's session.
ask_as_user() {
  curl -sS --fail-with-body --noproxy '*' --max-time 30 --cacert pki/ca.pem -b keys/session "$gateway_url$1" >last && note "GET $1 as a user"
}
start_gateway() {
  meshctl serve gateway.toml >gateway.log 2>&1 &
  eventually gateway GET /v1/whoami
}
export SHOP_SECRET=example-secret-of-the-shop
