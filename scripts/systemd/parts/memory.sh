# shellcheck shell=bash disable=SC2016,SC2154
# The kernel kills a shim, the proxy or another process that outlives the agent, for memory. The same agent replaces
# it. systemd notices such a kill only with control groups of version 2, which the part "guest" has.

boot node1 node2
install_deb node1
install_deb node2
everything
# starve PID moves a process of node2 into a small group, with a program that uses all memory there.
starve() {
  on node2 "bash -s $1" <<'STARVE'
if [ -d /sys/fs/cgroup/memory ]; then group=/sys/fs/cgroup/memory/small limit=memory.limit_in_bytes events=memory.oom_control
else group=/sys/fs/cgroup/small limit=memory.max events=memory.events; fi
mkdir $group
echo 64M > $group/$limit
[ ! -e $group/memory.swappiness ] || echo 0 > $group/memory.swappiness
[ ! -e $group/memory.swap.max ] || echo 0 > $group/memory.swap.max
echo 1000 > /proc/$1/oom_score_adj
echo $1 > $group/cgroup.procs
{ head -c 256M /dev/zero | ( echo $BASHPID > $group/cgroup.procs; exec tail ); } >/dev/null 2>&1
kills=$(sed -n 's/^oom_kill //p' $group/$events)
for _ in $(seq 100); do rmdir $group 2>/dev/null && break; sleep 0.1; done
[ "$kills" -ge 1 ]
STARVE
}
is_gone() { on node2 "test ! -e /proc/$1"; }

agent=$(agent_pid node2)
# kills WHAT PATTERN
kills() {
  local pid
  pid=$(on node2 "pgrep -of '$2'") || fail "node2 has no $1: $(helpers node2)"
  starve "$pid" || fail "the kernel has killed nothing"
  await "the $1 is gone" is_gone "$pid"
  await "all ways to web work" all_ways 2
  same "the agent" "$(agent_pid node2)" "$agent"
  same "replicas" "$(programs node1 node2 | wc -w)" 2
  ok "the kernel kills the $1, and the agent replaces it"
}
kills proxy '^shoal route-proxy'
kills "name server" '^shoal name-server'
kills "WireGuard process" '^shoal wireguard'
kills "shim of a container" '^/usr/bin/shoal task-shim'
must node1 shoal cluster update --mesh
await "all ways to web work" all_ways 2
kills "mesh's process" '^shoal mesh-carrier'

must node1 "shoal svc create -q --name host --constraint node.hostname==node2 -- sleep 36000"
program=$(on node2 pgrep -x sleep)
starve "$(on node2 "pgrep -nf '^/usr/bin/shoal task-shim'")"
await "the program has ended with its shim" is_gone "$program"
await "the host task is replaced" on node2 pgrep -x sleep
same "the agent" "$(agent_pid node2)" "$agent"
ok "the kernel kills the shim of a host task, and the agent replaces it"

replicas=$(programs node1 node2)
starve "$agent"
await "the agent is gone" is_gone "$agent"
await "all ways to web work" all_ways 2
same "the replicas" "$(programs node1 node2)" "$replicas"
healthy node1 node2
ok "the kernel kills the agent, and the next one adopts the tasks"
