# shellcheck shell=bash
# Runs the script again under faketime, so that nothing depends on today's date.
set_clock() { # Unix time, arguments of the script…
  [ -z "${RELEASED_CLOCK:-}" ] || return 0
  local offset
  offset=$(printf %+d $(($1 - $(env -u LD_PRELOAD date +%s))))
  exec env -u LD_PRELOAD -u FAKETIME_SHARED RELEASED_CLOCK="$1" faketime --exclude-monotonic -f "$offset" bash "$0" "${@:2}"
}
# Wednesday, 16 December 2026, 15:00 UTC, when offices in Europe and America are open.
export RECORDING_TIME=1797433200 TZ=UTC
