#!/usr/bin/env bash
# slots.sh [backlog] [writers] [memory]: measures logical replication from three processes, beside PostgreSQL.
# TOOL is the command-line tool, and POSTGRES the folder of PostgreSQL's programs. It uses seven ports from PORT on.
set -euo pipefail
[ $# -gt 0 ] || { sed -n '2,3s/^# //p' "$0"; exit 2; }
port=${PORT:-24100} transactions=${TRANSACTIONS:-20000} seconds=${SECONDS_EACH:-10} rows=${ROWS:-1000000}
export PATH="${POSTGRES:?}:$PATH" PGHOST=127.0.0.1 PGDATABASE=postgres PGUSER=shardforge
folder=$(mktemp -d) nodes=() storage="n0=127.0.0.1:$((port + 4)),n1=127.0.0.1:$((port + 5)),n2=127.0.0.1:$((port + 6))"
ShardForge__ClusterSecret=$(openssl rand -base64 32)
export ShardForge__ClusterSecret
cd "$folder"

as_postgres() { if [ "$(id -u)" -eq 0 ]; then runuser -u postgres -- "$@"; else "$@"; fi; }
stop() {
    kill -9 "${nodes[@]}" 2> /dev/null || true
    [ ! -d postgres ] || as_postgres pg_ctl -s -D postgres -m immediate stop
    rm -rf "$folder"
}
trap stop EXIT

sql() { psql -XqAt -p "$1" -v ON_ERROR_STOP=1 -c "$2"; }
serve() { ${TOOL:?} serve --storage-nodes "$storage" --trust-local --postgres "127.0.0.1:$((port + $1))" "${@:2}" > "log$1" 2>&1 & }
ready() { until grep -qs Ready "log$1"; do kill -0 "${nodes[$1]}" || { cat "log$1"; exit 1; }; sleep 0.2; done; }
receive() { exec pg_recvlogical -p "$1" -d postgres -S "$2" --start -n -f /dev/null -o proto_version=1 -o publication_names=p "${@:3}"; }
drain() { (receive "$1" "$2" -E "$(sql "$1" 'select pg_current_wal_lsn()')"); }
create() { sql "$1" "select pg_create_logical_replication_slot('$2', 'pgoutput')" > /dev/null; }
drop() { sql "$1" "select pg_drop_replication_slot('$2')" > /dev/null; }

# The CPU time of processes and of their ended children, in hundredths of a second.
cpu() { for id in "$@"; do cat "/proc/$id/stat"; done | awk '{ sum += $14 + $15 + $16 + $17 } END { print sum }'; }

backlog() {
    local server=$1 begun used
    for slot in warm a b c; do create "$server" $slot; done
    pgbench -p "$server" -n -M prepared -c 4 -t $((transactions / 4)) > /dev/null
    for slot in warm a b c; do
        begun=$EPOCHREALTIME used=$(cpu "${@:3}")
        drain "$server" $slot
        awk -v name="$2" -v slot=$slot -v count="$transactions" -v took="$begun" -v now="$EPOCHREALTIME" \
            -v used=$(($(sleep 0.2; cpu "${@:3}") - used)) \
            'BEGIN { printf "backlog, %s, %s: %.0f transactions/s, %.0f µs of CPU each\n",
                name, slot, count / (now - took), used * 1e4 / count }'
        drop "$server" $slot
    done
}

writers() {
    local used reader
    for slot in none read none read none read; do
        if [ $slot = read ]; then create $port s; receive $port s & reader=$!; fi
        used=$(cpu "${nodes[@]}")
        pgbench -p $port -n -M prepared -c 8 -T "$seconds" -b simple-update \
            | awk -v slot=$slot '/^tps/ { printf "writers, slot %s: %.0f/s", slot, $3 }'
        echo ", $((($(cpu "${nodes[@]}") - used) / seconds)) % of a CPU"
        if [ $slot = read ]; then kill $reader; wait $reader || true; drop $port s; fi
    done
}

# A new client node sends each transaction, so that its peak memory is that of the stream alone.
memory() {
    sql $port 'create table large (id int primary key, filler text)'
    for count in $((rows / 10)) "$rows"; do
        create $port s
        sql $port "insert into large select $count + i, md5(i::text) from generate_series(1, $count) i"
        rm -f log3; serve 3 --node-id sender; nodes[3]=$!; ready 3
        drain $((port + 3)) s
        awk -v count="$count" '/VmHWM/ { printf "memory, %d rows: %.0f MiB\n", count, $2 / 1024 }' "/proc/${nodes[3]}/status"
        kill "${nodes[3]}"; wait "${nodes[3]}" || true; unset 'nodes[3]'; drop $port s
    done
}

for node in 0 1 2; do serve $node --data "data$node" --node-id "n$node"; nodes+=($!); done
for node in 0 1 2; do ready $node; done
pgbench -p "$port" -i -q 2> /dev/null
sql "$port" 'create publication p for all tables'
for part in "$@"; do
    [ "$part" = backlog ] || { "$part"; continue; }
    backlog "$port" ShardForge "${nodes[@]}"
    [ "$(id -u)" -ne 0 ] || chown postgres .
    as_postgres initdb -N -A trust -U shardforge -D postgres > /dev/null
    as_postgres pg_ctl -s -w -D postgres -l postgres/log -o "-p $((port + 3)) -k '' -c wal_level=logical" start
    pgbench -p $((port + 3)) -i -q 2> /dev/null
    sql $((port + 3)) 'create publication p for all tables'
    backlog $((port + 3)) PostgreSQL "$(head -1 postgres/postmaster.pid)"
    as_postgres pg_ctl -s -D postgres -m immediate stop; rm -r postgres
done
