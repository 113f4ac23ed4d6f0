# shellcheck shell=bash disable=SC2016,SC2154
# Reboots under requests, with each kind of process that outlives the agent, without and with the mesh.

went_down_cleanly() { says "$(on "$1" journalctl -q -b -1 -u shoal -o cat)" "agent and tasks stopped"; }
reboot_node2() { reboot node2; await "the nodes are ready" ready 2; await "web runs" running web 2; }
kept_runs() { on node2 pgrep -x sleep; }

for mesh in "" --mesh; do
  boot node1 node2
  install_deb node1
  install_deb node2
  INIT=$mesh everything
  for process in task-shim name-server route-proxy "wireguard|mesh-carrier"; do says "$(helpers node2)" "$process"; done
  must node1 shoal run -d --restart unless-stopped --name kept --node node2 -- sleep 36000
  under_requests node1 reboot_node2
  went_down_cleanly node2
  await "a task with --restart is back" kept_runs
  await "all ways to web work" all_ways 2
  healthy node1 node2
  ok "a worker reboots${mesh:+ in the mesh}: no request is lost, and its port, route and tasks are back"

  reboot node1
  await "the nodes are ready" ready 2
  went_down_cleanly node1
  await "all ways to web work" all_ways 2
  ok "the only manager reboots"

  # Without an agent, nobody stops the tasks and the other processes before systemd does.
  must node2 systemctl stop shoal
  reboot_node2
  await "all ways to web work" all_ways 2
  ok "a node reboots whose agent was stopped, without waiting for a process"
  discard node1 node2
done
