# shellcheck shell=bash disable=SC2016,SC2154
# What needs a kernel of its own, in a QEMU machine: with control groups of version 2, systemd notices when the kernel
# kills a process of the agent's unit for memory.
# Before: scripts/setup vm vms; scripts/vm/image >/dev/null

ip link del switch # scripts/vm/cluster has its own
mkdir -p tmp/vms
mount -t tmpfs tmpfs tmp/vms
on() { scripts/vm/cluster ssh "$1" "${*:2}"; }
scripts/vm/cluster up --nodes 1 --deb "$FILES/shoal.deb"
must node1 test -e /sys/fs/cgroup/cgroup.controllers
must node1 shoal svc create -d --name host -- sleep 36000
LIMIT=240 await "the task runs" on node1 pgrep -x sleep
ok "a machine with Debian's kernel runs a task"

agent=$(agent_pid node1)
# kills WHAT PATTERN
kills() {
  local pid
  pid=$(on node1 "pgrep -of '$2'")
  must node1 "echo 1000 > /proc/$pid/oom_score_adj; echo f > /proc/sysrq-trigger"
  await "the $1 is gone" on node1 "test ! -e /proc/$pid"
  LIMIT=240 await "the $1 is replaced" on node1 "pgrep -f '$2'"
  same "the agent" "$(agent_pid node1)" "$agent"
  ok "the kernel kills the $1, and systemd leaves the agent alone"
}
kills shim '^/usr/bin/shoal task-shim'
kills "name server" '^shoal name-server'
says "$(on node1 journalctl -q -u shoal -o cat)" "killed by the OOM killer"
scripts/vm/cluster down
