#!/usr/bin/env bash
# oracle.sh KAFKA_LIBS           checks Kafka's column of cases.txt
# oracle.sh KAFKA_LIBS VLTAVA    connects Kafka's TLS client to that binary in each case
set -euo pipefail
here=$(dirname "$(realpath "$0")")
libs=$(realpath "$1")
binary=${2:+$(realpath "$2")}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
"$here/generate.sh" >generate.log 2>&1 || { cat generate.log; exit 1; }
java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$libs/*" "$here/Oracle.java" "$here/cases.txt" ${binary:+"$binary"}
