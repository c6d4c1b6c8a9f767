# shellcheck shell=bash source-path=SCRIPTDIR
# The lab: its drills by name, a drill's file and verdict, a mesh that stays up.
# shellcheck source=common.sh
source "$(dirname "$0")/common.sh"
# chaos has processes of its own to end.
last_signal=TERM

chaos drills | jq -Rn '[inputs | {(scan("^ *([a-z-]+)  ")[0]): ""}] | add' >last && note 'chaos drills'
# Whether this machine meets the targets (exit code 1) is not the question.
chaos run drill.toml --json --seed 2 --out report >last || [ $? = 1 ]
note 'chaos run'
test -s report/drill.html -a -s report/drill.json

chaos lab --socket lab.sock up lab.toml >lab.log 2>&1 &
eventually chaos lab --socket lab.sock show --json >last
note 'chaos lab show'
chaos lab --socket lab.sock down
wait $!
