#!/bin/sh
# Decommissions the brokers whose pods an upgrade is about to remove. A failure stops the upgrade.
# Argo CD runs it before every sync, so it must pass without a cluster if no pod is removed.
set -eu
installed=/etc/vltava/installed

refuse() {
    echo "refused: $*" >&2
    exit 1
}

broker() {
    /vltava broker "$@" --command-config /tmp/client.properties
}

# One value for each broker. The image has no JSON parser, but a key cannot match inside a string, whose quotes are escaped.
field() {
    grep -oE "\"$1\": *\"?[^\",}]*" /tmp/brokers.json | cut -d : -f 2- | tr -d '" '
}

has_pod() {
    [ "$1" -lt "$previous" ] || getent hosts "$NAME-$1.$DOMAIN" >/dev/null
}

cancel() {
    for id in $leaving; do
        broker decommission "$id" --cancel 2>/dev/null || true
    done
    refuse "failed to decommission brokers$leaving. Keep their pods and volume claims; if the pods are gone, raise replicas again"
}

if [ -e "$installed/server.properties" ]; then
    voters=$(grep -m 1 '^controller.quorum.voters=' "$installed/server.properties" | grep -o @ | grep -c @)
    [ "$voters" = "$CONTROLLERS" ] || refuse "controllers cannot change after the installation; keep it at $voters"
elif grep -qs '^vltava.http.listen=' /etc/vltava/former/server.properties; then
    refuse "this would replace the cluster $RELEASE with an empty one; keep nameOverride and fullnameOverride as they were"
fi

previous=$(cat "$installed/replicas" 2>/dev/null || echo 0)
printf '%s\n' "$CLIENT_PROPERTIES" >/tmp/client.properties
if ! broker list --json >/tmp/brokers.json; then
    ! has_pod "$REPLICAS" || refuse "replicas can be lowered only while the cluster responds"
    echo "the cluster does not respond, and no pod is removed"
    exit 0
fi

field broker >/tmp/ids
field state >/tmp/states
field host | paste /tmp/ids /tmp/states - >/tmp/brokers
[ -s /tmp/ids ] || refuse "vltava broker list --json names no broker"

leaving=
while read -r id state host; do
    # A broker whose pod was removed earlier must not block this upgrade. Without hooks, the pod may have just gone.
    [ "$state" = alive ] || [ -n "$LACKS_HOOKS" ] || has_pod "$id" || continue
    # A broker that has joined from outside the chart stays.
    if [ "$id" -ge "$REPLICAS" ] && { [ "$host" = "$NAME-$id.$DOMAIN" ] || has_pod "$id"; }; then
        leaving="$leaving $id"
    fi
done </tmp/brokers

# Mark them all first, so that no replica moves to a broker that leaves too.
for id in $leaving; do
    broker decommission "$id" --no-wait || cancel
done
for id in $leaving; do
    broker decommission "$id" || cancel
done
echo "ready for $REPLICAS pods"
