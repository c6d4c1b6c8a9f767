# shellcheck shell=bash source-path=SCRIPTDIR
# A desk on `sqlite` or `postgres` is set up, filled and read. What it leaves has a row in every table.
# No mesh runs: the script sends its events and webhooks, and desk/peers.py answers in its place.
# shellcheck source=clock.sh
source "$(dirname "$0")/clock.sh"
set_clock "$RECORDING_TIME" "$@"
# shellcheck source=desk/common.sh
source "$(dirname "$0")/desk/common.sh"

peers=http://127.20.0.30:8080
database=()
[ "$1" = sqlite ] || { start_postgres; database=(--database "$postgres"); }
mesh=(--admin admin@example.com --tenant acme --pop ws://127.20.0.30:8080 --centre ws://127.20.0.30:8080 --api "$peers")

# Each key of desk.toml and each kind of document. Nothing is served, so no provider is called.
site=catalogue desk init "${mesh[@]}" --url https://desk.acme.example >last
site=catalogue desk get channel
cp "$here/desk/every-key.toml" catalogue/desk.toml
echo first second >two.secret
echo 123456:an-example-secret-of-32-characters >one.secret
for kind in settings connector channel flow webhook pack market campaign test; do
  for file in "$here/desk/presets/$kind"/*; do
    # A file NAME.MORE.toml has further keys of the document NAME.
    name=${file##*/} name=${name%%.*}
    case $kind/$name in
      channel/api | webhook/*) secret=(--secret-file webhook.secret) ;;
      channel/whatsapp | channel/messenger | channel/instagram | channel/line) secret=(--secret-file two.secret) ;;
      channel/* | connector/*) secret=(--secret-file one.secret) ;;
      *) secret=() ;;
    esac
    ! grep -q refresh_token "$file" || secret=(--secret-file two.secret)
    site=catalogue desk put $kind "$name" "$file" "${secret[@]}" >last
    site=catalogue desk get $kind "$name" | cmp - "$file"
  done
done
sed -Ei '/^(minors_key|embeddings)/d; s/^#(minors_key|embeddings)/\1/' catalogue/desk.toml
site=catalogue desk get channel >last

desk init "${mesh[@]}" --url $url "${database[@]}" >last
# The sound of the call is a recording that a mesh has stored.
tar -xzmf "$here/../0.2.0/recorded/written.tar.gz" --no-same-owner -C site recordings keys/recording
sed -i 's|^#admin = .*|admin = "127.20.0.50:9090"|; s|^reach = .*|reach = ["127.20.0.30"]|' site/desk.toml
cat >>site/desk.toml <<END
[recordings]
place = "recordings"
keys = ["keys/recording"]
[engines]
embeddings = { url = "$peers/embeddings", model = "small" }
transcription = { url = "$peers/transcriptions" }
END
cp webhook.secret site
echo example-token-of-the-calls-api >site/api.token
desk token everything --scopes contacts,notes,conversations,cases,edit_contacts,recordings,supervise,admin,privacy,minors >site/desk.token
serve_desk

put() { send PUT "/v1/documents/$1" "$(jq -n --arg text "$2" --arg secret "${3:-}" '{$text, $secret}')"; }
id() { jq -er .id last; }
time_of() { date -ud "@$((start + $1))" +%FT%TZ; }
signed() { # path, key in hex, body
  local now signature
  now=$(date +%s)
  signature=$(printf %s "id.$now.$3" | openssl mac -digest sha256 -macopt "hexkey:$2" -binary HMAC | base64)
  request POST "$1" -H 'webhook-id: id' -H "webhook-timestamp: $now" -H "webhook-signature: v1,$signature" --json "$3"
}
event() { # type, fields of its data
  signed /mesh/events "$(printf %s "events $(<site/app.secret)" | sha256sum | cut -c-64)" \
    "{\"specversion\": \"1.0\", \"type\": \"$1\", \"id\": \"$1-$SRANDOM\", \"data\": {\"tenant\": \"acme\", $2}}"
}
bridge() { signed "/channels/${channel:-bridge}" "$(cut -c7- webhook.secret | base64 -d | od -vAn -tx1 | tr -d ' \n')" "$1"; }
twilio_signature() { printf %s "$1" | openssl sha1 -hmac "$(<site/app.secret)" -binary | base64; }
twilio_form() { # path, fields in the order of their names…
  local field form=() text=$url$1
  for field in "${@:2}"; do form+=(--data-urlencode "$field") && text+=${field/=/}; done
  request POST "$1" "${form[@]}" -H "X-Twilio-Signature: $(twilio_signature "$text")"
}
has_metric() { curl -fsS --noproxy '*' -o metrics http://127.20.0.50:9090/metrics && grep -q "^$1" metrics; }
start=$(($(date +%s) - 600))

# Documents
events=(attempt.updated call.ended case.{created,overdue,updated} contact.{created,erased,merged,unmerged,updated}
  conversation.{closed,created} evaluation.updated message.received note.created survey.answered ticket.{ended,wrapped})
put webhook/all "url = '$peers/events'
events = [$(printf '"%s",' "${events[@]}")]" "$(<webhook.secret)"
put webhook/late "url = '$peers/late'
events = ['survey.answered']" "$(<webhook.secret)"
put channel/bridge "kind = 'api'
queue = 'support'
reply_minutes = 43200
url = '$peers/replies'" "$(<webhook.secret)"
put channel/sms "$(sed "s|https://api.twilio.com|$peers|" "$here/desk/presets/channel/twilio.toml")" "$(<site/app.secret)"
put channel/web "$(sed 's/^bot = false/bot = true/' "$here/desk/presets/channel/chat.toml")"
put connector/billing "$(sed "s|https://billing.example.com|$peers|; s|account.balance|account.token|" "$here/desk/presets/connector/custom.toml")" example-1
put flow/size 'keywords = ["size"]
steps.start = { ask.en = "Which size?", next = "done" }
steps.done = { say.en = "Size {{ start }} is noted." }'
put settings/cases "$(<"$here/desk/presets/settings/cases.toml")
[types.urgent]
title = 'Urgent'
respond_hours = 0.0001"
put settings/quality "$(<"$here/desk/presets/settings/quality.toml")"
put market/DE "$(<"$here/desk/presets/market/DE.toml")"
send PUT /v1/articles/returns/en '{"title": "Returns", "text": "Send it back within 30 days.", "questions": "Can I return it?", "purpose": "public"}'

# Users, and each kind of credential
send POST /v1/users '{"email": "agent@example.com", "name": "Agent", "rights": {"roles": ["agent", "supervisor"], "skills": {"support": 3},
  "dial": ["+49"], "capacity": {"voice": 1, "chat": 3, "email": 2}, "sees_minors": true}}'
agent=$(id)
as='POST /v1/users/ID/link' send POST "/v1/users/$agent/link"
user=agent send POST /auth/link "$(jq '{secret: .secret | split("=")[1]}' last)"
user=agent send PUT /v1/me/password '{"password": "an example of a password"}'
user=agent send PUT /v1/me/totp "{\"secret\": \"GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ\", \"code\": \"$(one_time_code)\", \"current\": \"an example of a password\"}"
user=nobody request POST /auth/password --json '{"email": "nobody@example.com", "password": "wrong"}' 2>/dev/null || note 'an error'
send POST /v1/tokens '{"name": "crm", "scopes": ["contacts"], "days": 30}'
desk link admin@example.com >site/admin.link

# Contacts
profile='{"name": "First Example", "company": "Example Ltd", "phones": ["+493023125901"], "emails": ["first@example.com"],
  "language": "en", "time_zone": "Europe/Berlin", "tags": ["gold"], "fields": {"plan": "Größe 2"}, "is_vip": true}'
send POST /v1/contacts "{\"profile\": $profile}"
first=$(id)
send PUT "/v1/contacts/$first" "{\"profile\": $profile, \"version\": 1}"
send POST "/v1/contacts/$first/notes" '{"text": "Prefers mornings"}'
read_page "/v1/contacts/$first/cards/billing"
send POST /v1/contacts '{"profile": {"name": "Minor Example", "phones": ["+493023125902"]}, "is_minor": true}'
send POST /v1/contacts '{"profile": {"name": "Duplicate Example", "phones": ["+493023125903"]}}'
duplicate=$(id)
send POST "/v1/contacts/$duplicate/merge" "{\"into\": \"$first\"}"
send POST "/v1/contacts/$duplicate/unmerge"
send POST "/v1/contacts/$duplicate/merge" "{\"into\": \"$first\"}"
send PUT "/v1/contacts/$first/hold" '{"legal_hold": true}'
send POST /v1/contacts '{"profile": {"name": "Erased Example", "phones": ["+493023125904"]}}'
send POST "/v1/contacts/$(id)/erasure"
upload POST '/v1/contact-imports?country=DE' $'name,phone\nUploaded Example,030 23125905'
printf 'name,phone\nImported Example,030 23125906\n' >contacts.csv
desk import contacts.csv --country DE >last

# A recorded call with its survey, and a call-back
call=00000000000000000000000000000001
about="\"call_id\": \"$call\", \"app\": \"line\", \"from\": \"+493023125901\", \"to\": \"+493023125098\""
ticket="$about, \"ticket\": \"CA$call-1\", \"queue\": \"support\", \"language\": \"en\", \"entered_at\": \"$(time_of 2)\""
twilio_form /mesh/lookup AccountSid=ACacme From=+493023125901 && note 'POST /mesh/lookup'
event program.started "$about, \"direction\": \"inbound\", \"date_created\": \"$(time_of 0)\""
event ticket.queued "$ticket"
eventually has_metric desk_streams_total
event ticket.monitored "\"call_id\": \"$call\", \"supervisor\": \"$agent.supervisor\", \"mode\": \"whisper\", \"at\": \"$(time_of 20)\""
jq -rs '.[1][0].id' "$here/../0.2.0/recorded/open-recordings.txt" >site/recorded
event recording.stored "\"sid\": \"$(<site/recorded)\", \"call_id\": \"$call\", \"date_created\": \"$(time_of 20)\", \"duration\": \"1\""
event ticket.ended "$ticket, \"result\": \"answered\", \"ended_by\": \"caller\", \"agent\": \"$agent\", \"answered_at\": \"$(time_of 12)\",
  \"wait_ms\": 10000, \"talk_ms\": 55000, \"hold_ms\": 5000"
twilio_form /mesh/survey AccountSid=ACacme CallSid=CA$call Digits=4
event call.ended "$about, \"started\": \"$(time_of 0)\", \"answered\": \"$(time_of 1)\", \"ended\": \"$(time_of 72)\", \"cause\": \"normal\",
  \"stir\": {\"verstat\": \"TN-Validation-Passed\"}"
event ticket.wrapped "\"ticket\": \"CA$call-1\", \"agent\": \"$agent\", \"code\": \"Sale\", \"wrap_ms\": 20000"
event agent.interval "\"agent\": \"$agent\", \"status\": \"available\", \"busy\": true, \"started_at\": \"$(time_of 12)\", \"ended_at\": \"$(time_of 92)\""
twilio_form /mesh/callback AccountSid=ACacme From=+493023125902 QueueName=support "Task={\"entered_at\": ${start}000}" Ticket=asked To=+493023125098

# Conversations: one that is answered and closed, one that waits, one in a flow, and an opt-out
bridge '{"type": "message", "id": "m1", "from": {"id": "u1", "phone": "+493023125901", "language": "en"}, "text": "It arrived broken"}'
conversation=$(ids '/v1/conversations?state=waiting')
user=agent upload POST "/v1/conversations/$conversation/attachments?name=label.txt" 'A return label'
reply="{\"text\": \"Here is a label\", \"attachments\": [\"$(id)\"]}"
user=agent request POST "/v1/conversations/$conversation/messages" -H 'Idempotency-Key: once' --json "$reply"
id >site/attached
note 'a reply'
eventually received 'the request to a bridge' '.path == "/replies" and .body.type == "message"'
user=agent send POST "/v1/conversations/$conversation/messages" '{"text": "Second time this year", "is_note": true}'
send POST /v1/cases "{\"contact_id\": \"$first\", \"type\": \"damage\", \"subject\": \"Broken\", \"fields\": {\"Order\": \"7\"}, \"link\": \"$conversation\"}"
send PATCH "/v1/cases/$(id)" "{\"status\": \"pending\", \"note\": \"Label sent\", \"assignee\": \"$agent\"}"
send POST /v1/cases "{\"contact_id\": \"$first\", \"type\": \"urgent\"}"
user=agent send POST "/v1/conversations/$conversation/closure" '{"disposition": "Resolved"}'
bridge '{"type": "message", "id": "m2", "from": {"id": "u2", "name": "Waiting Example"}, "text": "Anybody there?"}'
echo 0123456789abcdef0123456789abcdef >site/visitor.token
token=site/visitor.token send POST /chat/web/messages '{"id": "v1", "text": "size"}'
token=site/visitor.token eventually read_page /chat/web/messages 'select(tostring | contains("Which size?"))'
twilio_form /channels/sms AccountSid=ACCOUNT Body=STOP From=+493023125907 MessageSid=SM0 To=+12025550100

# Campaigns and rosters
upload PUT '/v1/do-not-call-lists/national?country=US' 2025550103
send POST /v1/do-not-call-requests '{"number": "+12025550104"}'
send PUT /v1/campaigns/spring '{"text": "mode = \"preview\"\nhours = \"0-24\""}'
upload POST /v1/campaigns/spring/leads $'phone,name\n+12025550101,Lead Example\n+12025550102,Later Example'
send POST /v1/campaigns/spring/start
eventually received 'the watch of the dialler' '.body.type == "watch"'
user=agent send POST /v1/campaigns/spring/preview
user=agent as='POST /v1/leads/ID/call' send POST "/v1/leads/$(jq -r .lead last)/call"
eventually read_page /v1/campaigns/spring/attempts 'select(.items[0].result == "busy")'
send POST /v1/campaigns/spring/stop
send PUT /v1/campaigns/summer '{"text": "mode = \"predictive\"\nmessage = \"Example Ltd, 202 555 0100\""}'
send POST /v1/campaigns/summer/start
user=agent send POST /v1/me/break
send POST /v1/campaigns/summer/stop
date -ud 'next monday' +%F >site/week
send POST /v1/forecasts/support/history "$(jq -n "{items: [range(1344) | {at: ((($start / 1800 | floor) - 1 - .) * 1800000), calls: 2}]}")"
send POST "/v1/rosters/$(<site/week)"

for event in "${events[@]}"; do eventually received "the event $event" ".body.type == \"$event\""; done
# The other jobs finish, so that only the late webhook is left.
eventually read_page /v1/evaluations 'select(.items[1])'
eventually read_page /v1/erasures 'select(.items[0].finished_at)'
eventually read_page /v1/jobs 'select(.items[0])'
has_embeddings() { request POST /v1/article-searches --json '{"query": "Can I return it?"}' && jq -e '.uses_embeddings and .items[0]' last >page; }
eventually has_embeddings
send POST "/v1/evaluations/$call/overruling" '{"kind": "forbidden", "is_passed": false, "reason": "Rude"}'
read_page /v1/health
eventually has_metric desk_database_up
note_metrics 'GET /metrics'

# A channel's own settings, and a rating. Nothing becomes overdue or loses its owner while desk-open.sh reads.
steady='reply_minutes = 43200
keep_owner = true
assignment = "manual"
survey = true'
put webhook/rated "url = '$peers/events'
events = ['conversation.rated']" "$(<webhook.secret)"
put channel/rated "kind = 'api'
queue = 'support'
url = '$peers/replies'
$steady" "$(<webhook.secret)"
conversation_of() { request GET "/v1/inbox?view=unassigned&channel=$1" && jq -er '.items[0].conversation.id' last; }
channel=rated bridge '{"type": "message", "id": "r1", "from": {"id": "u3", "email": "rated@example.com", "email_verified": true}, "text": "Hello"}'
conversation=$(conversation_of rated)
channel=rated bridge '{"type": "edit", "id": "r1", "from": {"id": "u3"}, "text": "Hello there"}'
channel=rated bridge '{"type": "reaction", "id": "r2", "reply_to": "r1", "from": {"id": "u3"}, "text": "👍"}'
send POST /v1/labels '{"name": "Billing"}'
label=$(id)
user=agent send POST "/v1/conversations/$conversation/messages" '{"text": "Good day"}'
user=agent send PATCH "/v1/conversations/$conversation" "{\"status\": \"resolved\", \"add_labels\": [\"$label\"], \"priority\": \"high\"}"
eventually pick requests.jsonl 'any(.[]; .path == "/replies" and (.body.text // "" | contains("satisfied")))'
channel=rated bridge '{"type": "message", "id": "r3", "from": {"id": "u3"}, "text": "5"}'
eventually received 'the event conversation.rated' '.body.type == "conversation.rated"'
channel=rated bridge '{"type": "message", "id": "r4", "from": {"id": "u4"}, "text": "Buy this"}'
send POST /v1/conversation-changes "{\"ids\": [\"$(conversation_of rated)\"], \"change\": {\"status\": \"resolved\", \"is_spam\": true}}"

# An e-mail with a copy, which fails a rule, and what agents keep about it
put flow/failing 'on = "conversation.created"
subject = ["invoice"]
steps.start = { set.count = "1", branches = [{ when = "count == 1", next = "start" }] }'
put flow/idle 'on = "conversation.idle"
idle_minutes = 1
filter.channel = "mail"
steps.start.change.priority = "urgent"'
mkdir mailbox
printf '%s\n' 'Authentication-Results: mail.example.com; dmarc=pass header.from=example.com' 'From: First Example <first@example.com>' \
  'To: support@acme.example' 'Cc: copy@example.com' 'Message-ID: <1@example.com>' 'Subject: Invoice 12' '' 'Is it paid?' >mailbox/1
put channel/mail "kind = 'email'
queue = 'support'
address = 'support@acme.example'
imap = 'imaps://127.20.0.30:8993'
smtp = 'smtps://127.20.0.30:8465'
smtp_without_login = true
authserv_id = 'mail.example.com'
format = 'markdown'
signature = '{{ agent.name }}'
$steady" example-2
eventually conversation_of mail >page
conversation_of mail >site/mail
mail=$(<site/mail)
user=agent send PUT "/v1/conversations/$mail/read" '{"received": 1}'
user=agent send POST "/v1/conversations/$mail/messages" '{"text": "It is **paid**.", "recipients": {"to": ["first@example.com"], "cc": ["copy@example.com"]}}'
eventually grep -q '^Subject: Re: Invoice 12' sent
send POST "/v1/conversations/$mail/messages" "{\"text\": \"Please check\", \"is_note\": true, \"mentions\": [\"$agent\"]}"
user=agent send PUT "/v1/conversations/$mail/draft" '{"reply": "Not sent yet", "note": "Nor this"}'
user=agent send POST /v1/views "{\"name\": \"Billing\", \"query\": \"view=resolved&label=$label\", \"is_shared\": true}"

# A visitor who sends a file, leaves an address, and misses the reply
put channel/shop "kind = 'chat'
queue = 'support'
title = 'Chat with us'
origins = ['https://shop.example.com']
mail_channel = 'mail'
$steady"
echo 1123456789abcdef0123456789abcdef >shopper.token
token=shopper.token send POST /chat/shop/messages '{"id": "s1", "text": "Is it in stock?"}'
token=shopper.token request POST '/chat/shop/files?id=s2&name=list.txt' -H 'Content-Type: application/octet-stream' --data-binary 'A list'
token=shopper.token request POST /chat/shop/visitor --json '{"name": "Visiting Example", "email": "visitor@example.com", "page": "https://shop.example.com/shoes"}'
conversation_of shop >site/chat
user=agent send POST "/v1/conversations/$(<site/chat)/messages" '{"text": "It is", "change": {"status": "pending"}}'

# Sound, and more events of calls: a test call, a missed offer, and a confined agent's call with an early outcome
make_sound
upload POST /v1/prompts @sound.wav
jq -er '.url | sub("^http://[^/]*"; "")' last >site/prompt
sum=$(sha256sum <sound.wav | cut -c-64)
request POST '/mesh/voicemail?queue=support' -F AccountSid=ACacme -F CallSid=CA$call -F From=+493023125901 -F "SoundSha256=$sum" -F Sound=@sound.wav \
  -H "X-Twilio-Signature: $(twilio_signature "$url/mesh/voicemail?queue=supportAccountSidACacmeCallSidCA${call}From+493023125901SoundSha256$sum")"
request GET "/v1/conversations/$(conversation_of .voicemail)"
jq -er 'first(.. | objects | select(.attachments[0]?) | .id)' last >site/voicemail
event ticket.queued "$(sed "s/$call/${call/1/2}/g; s/+493023125098/+80001000000/" <<<"$ticket")"
event ticket.ended "${ticket//$call/${call/1/3}}, \"result\": \"abandoned\", \"ended_by\": \"caller\", \"wait_ms\": 30000, \"talk_ms\": 0, \"hold_ms\": 0,
  \"offers\": [{\"agent\": \"$agent\", \"at\": \"$(time_of 3)\", \"result\": \"missed\"}]"
send POST /v1/users '{"email": "confined@example.com", "name": "Confined", "is_confined": true, "sms_anywhere": false, "rights": {"roles": ["agent"]}}'
confined=$(id)
request POST "/v1/users/$confined/link" --json '{}'
user=confined send POST /auth/link-previews "$(jq '{secret: .secret | split("=")[1]}' last | tee link.json)"
user=confined request POST /auth/link --json @link.json
jq -n --arg agent "$confined" --arg call CA$call '{$agent, status: "available", since: 0, idle_since: 0, items: [{ticket: "given", $call,
  channel: "voice", queue: "support", kind: "inbound", state: "active", since: 0, entered_at: 0, outbound: false, data: null, accepted: true,
  recording_paused: false, monitors: []}]}' >page
mv page agent.json
user=confined eventually request GET /v1/calls/$call
read_page /v1/presence 'select(.items[0])'
user=confined send PUT /v1/tickets/given/disposition '{"disposition": "Sale"}'
send POST "/v1/evaluations/$call/comments" '{"text": "Well done"}'

# The bot's drafts, tests and unanswered questions, and the help centre
printf 'GIF89a\1\0\1\0\0\0\0;' >dot.gif
upload POST /v1/article-images @dot.gif
jq -er .path last >site/image
send PUT '/v1/bot/drafts?object=article/hours/en' '{"article": {"title": "Hours", "text": "Open from nine.", "purpose": "public",
  "is_published": true, "category": "Shop", "url": "https://shop.example.com/hours"}}'
send POST /v1/bot/publications
send PUT '/v1/bot/drafts?object=flow/colour' '{"text": "keywords = [\"colour\"]\nsteps.start.say.en = \"Blue.\""}'
send PUT /v1/bot/tests/size '{"text": "[[tests]]\nname = \"Size\"\nturns = [{ say = \"size\", starts = \"size\" }]"}'
upload POST /v1/bot/question-imports $'question,article\nCan I return it?,returns'
send POST /v1/bot/chats '{"text": "size"}'
send POST /v1/bot/runs
id >site/run
eventually read_page "/v1/bot/runs/$(<site/run)" 'select(.summary)'
put channel/bot "kind = 'api'
queue = 'support'
url = '$peers/replies'
bot = true
$steady" "$(<webhook.secret)"
channel=bot bridge '{"type": "message", "id": "b1", "from": {"id": "u5", "language": "en"}, "text": "Open from nine?"}'
eventually pick requests.jsonl 'any(.[]; .path == "/replies" and .body.type == "message" and .body.to == "u5")'
channel=bot bridge '{"type": "message", "id": "b2", "from": {"id": "u5"}, "text": "No"}'
eventually read_page /v1/bot/unanswered 'select(.items[0])'

# Contacts that share an address, a refusal of calls, leave, and the checklist
for name in Twin Double; do send POST /v1/contacts "{\"profile\": {\"name\": \"$name\", \"emails\": [\"twin@example.com\"]}}"; done
send POST /v1/contacts '{"profile": {"name": "Spouse", "emails": ["first@example.com"]}}'
spouse=$(id)
read_page "/v1/contacts/$spouse/shared-addresses"
send POST "/v1/contacts/$spouse/distinctions" "{\"from\": \"$first\"}"
upload POST '/v1/lead-import-previews?country=US' $'phone,consent\n+12025550105,no'
upload POST /v1/campaigns/spring/leads $'phone,consent\n+12025550105,no'
upload POST /v1/user-imports $'email,name,roles\nimported@example.com,Imported,agent'
day=$(date -ud "$(<site/week) + 2 days" +%F)
as='PUT /v1/leave/ID/DAY' send PUT "/v1/leave/$agent/$day" "{\"from\": \"$day\", \"to\": \"$day\"}"
as='PUT /v1/shifts/ID/DAY' send PUT "/v1/shifts/$agent/$(<site/week)" '{"queue": "support", "is_exception": true, "parts": [{"from": "09:00", "to": "12:00"}]}'
send PUT /v1/setup '{"is_hidden": true, "skipped": []}'
user=agent read_page /v1/me/sessions
read_page /v1/inbox/counts
read_page /v1/teams

# Both keys are replaced. After the first backup come changes that only the journal can add to it.
stop_desk
FAKETIME=$(printf %+d $((FAKETIME + 180)))
# A rotation waits 40 s for other instances, which is too long for the short test on SQLite.
if [ -n "${IS_RECORDING:-}" ] || [ "$1" = postgres ]; then
  for key in site/{master,minors}.key; do openssl rand -hex 32 >>"$key"; done
  desk keys rotate >last 2>rotation.log
  sed -i '$!d' site/{master,minors}.key
fi
desk backup site/first-backup >last
serve_desk
send POST /v1/users '{"email": "late@example.com", "name": "Late", "rights": {"roles": ["agent"]}}'
send POST /v1/do-not-call-requests '{"number": "+12025550106"}'
send PUT "/v1/contacts/$spouse/hold" '{"legal_hold": true}'
# The clock has jumped, so the unseen reply is mailed and the e-mail is idle.
eventually read_page "/v1/conversations/$(<site/chat)/visitor" 'select(.mailed_at)'
eventually read_page "/v1/conversations/$mail" 'select(tostring | contains("urgent"))'

date +%s >site/written-at
read_everything
user=agent read_page /v1/me
user=agent read_own
request GET "/v1/contacts/$first/export"
mv last export.zip
python3 -m zipfile -e export.zip export
# Of the files that get one name, the oldest case stays, which has all fields.
find export -name '*.json' | sort -r | xargs jq '{(input_filename | gsub("[0-9a-f-]{24,}"; "ID")): .}' | jq -s add >last
note 'the export of a contact'
read_page /v1/audit

stop_desk
desk audit export --quarter "$(date -u +%Y-Q%q)" | tail -n 1 >last && note 'a row of the audit log'
# This contact waits to be indexed.
printf 'name,phone\nQueued Example,030 23125908\n' >contacts.csv
desk import contacts.csv --country DE >last
desk backup site/backup >last
[ "$1" = sqlite ] || pg_dump --no-owner $postgres | grep -vE '^\\(un)?restrict' >site/dump.sql
