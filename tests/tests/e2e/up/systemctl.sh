#!/bin/sh
# What `meshctl up` needs of systemd, on a host of tests/src/host.rs: it runs the installed units as their users,
# until the process in /run/systemd/test ends. The tests in containers use the real one.
set -eu
for unit; do :; done
state=/run/systemd/$unit
template=$(echo "$unit" | sed 's/@.*/@/')
value() {
  cat "/usr/local/lib/systemd/system/$template.service" "/etc/systemd/system/$unit.service.d"/*.conf 2>/dev/null |
    sed -n "s/%i/${unit#*@}/; s/^$1=//p" | tail -n 1
}
is_active() { [ -e "$state.pid" ] && grep -qs '^State:.[DRS]' "/proc/$(cat "$state.pid")/status"; }
stop() {
  ! is_active || kill "$(cat "$state.pid")"
  while is_active; do sleep 0.1; done
}
case $* in
  *ActiveState*) if is_active; then echo active; fi ;;
  *MainPID*) if is_active; then cat "$state.pid"; fi ;;
  *UnitFileState*) [ ! -e "$state.enabled" ] || echo enabled ;;
  is-enabled*) [ -e "$state.enabled" ] ;;
  is-active*) is_active ;;
  'enable --now'*)
    touch "$state.enabled"
    [ -z "$(value ExecStart)" ] || is_active || exec "$0" restart "$unit"
    ;;
  enable*) touch "$state.enabled" ;;
  disable*) rm -f "$state.enabled" ;;
  stop*) stop ;;
  restart*)
    stop
    [ -z "$(value RuntimeDirectory)" ] || install -d -o "$(value User)" "/run/$(value RuntimeDirectory)"
    variables=$(value EnvironmentFile | sed 's/^-//')
    # shellcheck source=/dev/null
    [ ! -f "$variables" ] || { set -a && . "$variables"; }
    for variable in $(value Environment); do export "${variable?}"; done
    eval "set -- $(value ExecStart)"
    caps=+net_bind_service
    [ "$unit" != pop-floating-address ] || caps=$(value AmbientCapabilities | sed 's/CAP_/+/g' | tr ' A-Z' ,a-z)
    env -C / setpriv --reuid="$(value User)" --regid="$(value Group)" --init-groups --inh-caps="$caps" \
      --ambient-caps="$caps" "$@" </dev/null >>"$state.log" 2>&1 &
    pid=$!
    echo $pid >"$state.pid"
    (
      while is_active && kill -0 "$(cat /run/systemd/test)"; do sleep 1; done
      ! grep -qx $pid "$state.pid" || kill -9 $pid
    ) </dev/null >/dev/null 2>&1 &
    ;;
esac
