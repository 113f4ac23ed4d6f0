# shellcheck shell=bash disable=SC2016
# Steps and checks that several parts have.

# shellcheck source=scripts/manual.sh
. scripts/manual.sh

# must NODE COMMAND... runs a command, and puts its output into $said.
must() { said=$(on "$@" 2>&1) || fail "on $1, '${*:2}' has failed: $said"; }
# install_deb NODE [FILE]
install_deb() { must "$1" "dpkg -i /srv/files/${2:-shoal.deb}"; }

unit_state() { on "$1" 'echo "$(systemctl is-active shoal) $(systemctl is-enabled shoal 2>/dev/null)"'; }
agent_pid() { on "$1" systemctl show -P MainPID shoal; }
# programs NODE... prints the processes of the replicas.
programs() { local node; for node; do on "$node" 'pgrep -x whoami || true'; done | xargs; }

ready() { [ "$(on node1 shoal node ls -o json | jq 'map(select(.status == "ready")) | length')" = "$1" ]; }
# running SERVICE COUNT
running() { on node1 shoal svc ls | grep -E "\b$1 .* $2/$2\b"; }

# cluster ROLE NODE... makes a cluster on node1, which the other nodes join. All get the image.
cluster() {
  local node token
  must node1 "shoal init --advertise-addr 192.0.2.1 ${INIT:-}"
  token=$(on node1 shoal token show -q "$1")
  for node in "${@:2}"; do must "$node" "shoal join --token $token 192.0.2.1"; done
  for node in node1 "${@:2}"; do must "$node" shoal image load -i /srv/files/whoami.tar; done
  await "the nodes are ready" ready $#
}

# web COUNT [FLAG...] creates the network app with the service web, whose containers answer at port 8080.
web() {
  must node1 "shoal net create ${*:2} app"
  must node1 "shoal svc create -q --no-resolve-image --name web --replicas $1 --network app --publish 8080:80 whoami:1"
  await "web runs" running web "$1"
}

# answers COUNT URL [FLAG...] succeeds if that many replicas answer the test, and no request fails.
answers() { bin/load -n 12 -rate 50 -timeout 3s "${@:3}" "$2" | all_answered "$1"; }
# answers_task COUNT NODE URL is the same for a new task on a node.
answers_task() { on node1 "shoal run --rm --node $2 --network app -- /srv/files/load -n 12 -rate 50 -timeout 3s $3" | all_answered "$1"; }

# under_requests NODE COMMAND... runs a command while the test asks a node's published port, and a task there asks
# web by name. No request may fail.
under_requests() {
  local node=$1 outside task=asker$SECONDS flags='-rate 10 -for 15m -timeout 10s'
  must node1 "shoal run -d --name $task --node $node --network app -- /srv/files/load $flags http://web/"
  # shellcheck disable=SC2086 # several arguments
  bin/load $flags "http://192.0.2.${node#node}:8080/" > /run/outside &
  outside=$!
  sleep 1
  "${@:2}"
  sleep 1
  kill "$outside"; wait "$outside"
  must node1 "shoal kill --signal TERM $task"
  await "the task reports its requests" on node1 "shoal logs $task | grep '\"requests\"' > /run/inside"
  none_failed "from outside" "$(</run/outside)"
  none_failed "by name" "$(on node1 cat /run/inside)"
}
none_failed() { [ "$(jq '.failed == 0 and .ok >= 10' <<<"$2")" = true ] || fail "requests $1 have failed: $2"; }

# healthy NODE... waits until doctor finds nothing.
healthy() { local node; for node; do await "doctor finds nothing on $node" finds_nothing "$node"; done; }
finds_nothing() {
  local out
  out=$(on "$1" shoal doctor 2>&1) || out+=$'\ndoctor has failed'
  ! grep -v '^ok ' <<<"$out"
}

# everything makes a cluster of node1 and node2 that has each kind of process which outlives the agent: shims, the name
# server, the proxy, and WireGuard or the mesh.
everything() {
  cluster worker node2
  web 2 --opt encrypted
  must node1 shoal route config --issuer cluster
  must node1 shoal svc update -q --route-add http://web.test:80 web
  await "all ways to web work" all_ways 2
}
# all_ways COUNT succeeds if that many replicas answer by the port, the route and the name, on both nodes.
all_ways() {
  local n
  for n in 1 2; do
    answers "$1" "http://192.0.2.$n:8080/" && answers "$1" "http://192.0.2.$n/" -host web.test && answers_task "$1" "node$n" http://web/ || return
  done
}
# helpers NODE prints the processes of Shoal's program, but for the agent.
helpers() { on "$1" "ps -eo pid,args | grep -E '^ *[0-9]+ [^ ]*(shoal|/proc/self/exe) ' | grep -v 'shoal agent' || true"; }

# needs_no_restart NODE runs needrestart as Ubuntu does after each run of apt.
needs_no_restart() {
  local agent
  agent=$(agent_pid "$1")
  must "$1" 'pgrep -f "[t]ask-shim" | sed "s#.*#/proc/&/exe#" | xargs readlink | grep deleted' # or there is nothing to test
  must "$1" needrestart -l -r a
  same "the agent after needrestart" "$(agent_pid "$1")" "$agent"
  never_says "$(on "$1" needrestart -l -b)" shoal
}

# serve_outside starts a web server at the test's address, and a name server that knows it as outside.test.
serve_outside() {
  bin/whoami -http 192.0.2.254:80 -tcp '' -udp '' >/dev/null 2>&1 &
  dnsmasq --keep-in-foreground --conf-file= --no-resolv --no-hosts --pid-file=/run/dnsmasq.pid --user=root --bind-interfaces \
    --listen-address=192.0.2.254 --local=/test/ --host-record=outside.test,192.0.2.254 "$@" &
}
# reaches_outside NODE succeeds if a task finds and reaches that server.
reaches_outside() { answers_task 1 "$1" http://outside.test/; }

# old_mask is the command by which the removal of a package before 1.0.0 has masked the unit.
# shellcheck disable=SC2034 # the parts use it
old_mask='DPKG_MAINTSCRIPT_PACKAGE=shoal deb-systemd-helper mask shoal.service; systemctl daemon-reload'
