# shellcheck shell=bash disable=SC2016,SC2154
# The Debian package: installed, joined, upgraded, removed, installed again and purged, also with a unit that an
# administrator has stopped, disabled or masked.

boot node1 node2
install_deb node1
install_deb node2
says "$said" "the agent runs. Next: 'shoal init'"
same "the unit" "$(unit_state node2)" "active enabled"
INIT=--autolock everything
key=$(on node1 shoal unlock-key -q)
healthy node1 node2
never_says "$(on node2 shoal info)" "limits have no effect"
ok "two nodes are installed and joined, and doctor finds nothing"

replicas=$(programs node1 node2)
must node2 "echo '# mine' >> /etc/default/shoal"
agent=$(agent_pid node2)
under_requests node1 install_deb node2
[ "$(agent_pid node2)" != "$agent" ] || fail "the upgrade has not restarted the agent"
must node2 "grep -q '^# mine' /etc/default/shoal"
install_deb node1
says "$said" "locked: run 'shoal unlock'"
must node1 "shoal unlock <<<$key"
await "all ways to web work" all_ways 2
same "the replicas after an upgrade" "$(programs node1 node2)" "$replicas"
ok "an upgrade loses no request, keeps tasks and settings, and tells of a locked manager"

must node1 apt-get -qq install needrestart
needs_no_restart node1
same "the lock" "$(on node1 shoal info -o json | jq .locked)" false
ok "needrestart leaves the agent alone after an upgrade"

remove_and_install() {
  must node2 dpkg -r shoal
  says "$said" "tasks go on"
  same "the agent after a removal" "$(agent_pid node2)" 0
  install_deb node2
  says "$said" 'the agent runs\.$'
}
# The managers would replace the replica of a node without an agent.
must node1 shoal run -d --name alone --node node2 -- sleep 36000
alone=$(on node2 pgrep -x sleep)
under_requests node1 remove_and_install
same "the unit" "$(unit_state node2)" "active enabled"
await "the nodes are ready" ready 2
must node1 shoal exec alone true
same "the task after a removal and an installation" "$(on node2 pgrep -x sleep)" "$alone"
must node2 test ! -e /var/lib/shoal/purge
ok "after a removal and a new installation, the agent adopts the tasks"

# respects COMMAND STATE MESSAGE
respects() {
  must node2 "$1"
  install_deb node2
  same "after '$1' and an upgrade, the unit" "$(unit_state node2)" "$2"
  says "$said" "$3"
}
respects "systemctl stop shoal" "inactive enabled" "the agent is stopped"
respects "systemctl start shoal; systemctl disable shoal" "active disabled" "the agent runs"
respects "systemctl stop shoal" "inactive disabled" "the unit is disabled"
respects "dpkg -r shoal" "inactive disabled" "the unit is disabled"
respects "systemctl enable shoal; systemctl mask shoal" "inactive masked" "the unit is masked"
respects "dpkg -r shoal" "inactive masked" "the unit is masked"
respects "systemctl unmask shoal; dpkg -r shoal" "active enabled" "the agent runs"
ok "a unit stays stopped, disabled or masked"

must node2 "dpkg -r shoal; echo SHOAL_AGENT_ARGS=--no-such-flag >> /etc/default/shoal"
install_deb node2
says "$said" "has failed to start"
never_says "$said" "agent runs"
must node2 "sed -i /no-such-flag/d /etc/default/shoal; systemctl restart shoal"
ok "the installation tells of an agent that fails to start"

# is_purged NODE
is_purged() {
  same "processes on $1" "$(helpers "$1"; programs "$1"; on "$1" 'pgrep -x sleep || true')" ""
  same "leftovers on $1" "$(on "$1" 'set +e; ip netns; nft list tables; ip -o link | grep -Ev "^[0-9]+: (lo|eth0|[a-z0-9]*(tun|tnl|sit|gre|vti)[a-z0-9]*0)[:@]"
    getent group shoal; systemctl list-units --all --state=loaded --no-legend "shoal*"; ctr -n shoal containers ls -q
    find /etc /var/lib /run /usr/bin /usr/share -xdev -name "*shoal*" ! -path /etc/shoal ! -path "/run/containerd/*" ! -path "/var/lib/containerd/*"; true')" ""
}
await "web runs" running web 2
must node2 "mkdir /etc/shoal; echo secret > /etc/shoal/backup.password; mkdir -p /srv/disk /var/lib/shoal/mounted; mount -t tmpfs disk /srv/disk"
must node2 "echo data > /srv/disk/file; mount --bind /srv/disk /var/lib/shoal/mounted"
must node2 "SHOAL_CONTEXT=no-such dpkg -P shoal"
says "$said" "/etc/shoal stays"
same "the administrator's files" "$(on node2 cat /etc/shoal/backup.password /srv/disk/file | xargs)" "secret data"
must node2 "umount /var/lib/shoal/mounted; rmdir /var/lib/shoal/mounted /var/lib/shoal"
is_purged node2
ok "a purge removes all of Shoal, and nothing of the administrator's"

must node1 dpkg -P shoal
is_purged node1
install_deb node1
says "$said" "the agent runs. Next"
must node1 shoal init --advertise-addr 192.0.2.1
ok "a manager with autolock is purged, and is then a new node"
