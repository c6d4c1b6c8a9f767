# shellcheck shell=bash disable=SC2154 # the caller sets url
# Requests to desk at `url`, with the credentials in the directory `site`.

# A request with the API token, or with the session of the user that `user` names.
request() { # method, path, arguments of curl…
  local login=(-H "Authorization: Bearer $(<"${token:-site/desk.token}")")
  [ -z "${user:-}" ] || login=(-b "site/$user.cookies" -c "site/$user.cookies")
  curl -sS --fail-with-body --noproxy '*' --max-time 30 "${login[@]}" -X "$1" "${@:3}" "$url$2" >last
}
# Notes the answer under the request's name, with ID for what differs from run to run.
noted() { note "${as:-$(sed -E 's/[0-9a-f-]{24,}|[0-9]{13}|20[0-9-]{8}/ID/g' <<<"$*")}"; }
send() { request "$1" "$2" --json "${3:-{\}}" && noted "$1 $2"; }
upload() { request "$1" "$2" -H 'Content-Type: application/octet-stream' --data-binary "$3" && noted "$1 $2"; }
# Notes a page through a filter of jq, which must not give false or null.
read_page() { request GET "$1" && jq -e "${2:-.}" last >page && mv page last && noted "GET $1"; }
ids() { request GET "$1" && jq -r '.items[].id' last; }
checksum() { request GET "$1" && sha256sum <last | jq -R . >page && mv page last && noted "the file $1"; }
# Notes as one list what `ID` in the path gives for each item of a list.
read_each() { # list, path, filter of jq
  local id
  for id in $(ids "$1"); do request GET "${2/ID/$id}" && jq "${3:-.}" last; done | jq -es 'select(.[0])' >page
  mv page last && noted "GET $2 of $1"
}

make_sound() {
  python3 -c 'import wave
with wave.open("sound.wav", "wb") as sound:
    sound.setparams((1, 2, 8000, 0, "NONE", ""))
    sound.writeframes(bytes(range(250)) * 16)'
}
