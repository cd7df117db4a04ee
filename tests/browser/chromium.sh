#!/bin/sh
# The browser in CHROMIUM, at the priority of everything else. Run by root it raises its threads that draw above the
# bank's, and two of them on two cores leave nodes without a core for seconds; run by anybody else it cannot.
[ "$(id -u)" = 0 ] && command -v setpriv >/dev/null && exec setpriv --bounding-set=-sys_nice "$CHROMIUM" "$@"
exec "$CHROMIUM" "$@"
