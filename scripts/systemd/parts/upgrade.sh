# shellcheck shell=bash disable=SC2016,SC2154
# The upgrade from the last release under requests, and installs on machines that an old package has left masked.
# Before: cp "$(scripts/systemd/release)" "$FILES/released.deb"

upgrade() { install_deb "$1"; await "the nodes are ready" ready 2; }
upgrade_both() { upgrade node2; upgrade node1; }

boot node1 node2
install_deb node1 released.deb
install_deb node2 released.deb
cluster manager node2
web 2
await "web answers" answers_task 2 node1 http://web/
replicas=$(programs node1 node2)
under_requests node1 upgrade_both
same "the replicas after the upgrade" "$(programs node1 node2)" "$replicas"
never_says "$(on node1 shoal node ls -o wide)" "$(cut -c1-7 scripts/released)"
same "the unit" "$(unit_state node2) $(on node2 systemctl show -P OOMPolicy shoal)" "active enabled continue"
must node2 apt-get -qq install needrestart
needs_no_restart node2
# The shims are still the release's.
reboot node2
await "the nodes are ready" ready 2
must node1 shoal svc update -q --force web
await "web answers" answers 2 http://192.0.2.2:8080/
healthy node1 node2
discard node1 node2
ok "no request is lost, the tasks go on, needrestart is content, and the node boots"

boot node1
# after COMMANDS STATE
after() {
  must node1 "dpkg -P shoal; rm -f /etc/systemd/system/shoal.service; dpkg -i /srv/files/released.deb; $1"
  install_deb node1
  same "after '$1', the unit" "$(unit_state node1)" "$2"
}
after "dpkg -r shoal; $old_mask" "active enabled"
after "systemctl stop shoal; $old_mask" "active enabled"
reboot node1
await "the agent runs after a boot" on node1 shoal info
after "systemctl disable shoal; dpkg -r shoal; $old_mask" "inactive disabled"
after "systemctl mask shoal; dpkg -r shoal; $old_mask" "inactive masked"
after "systemctl stop shoal; $old_mask; systemctl unmask shoal; systemctl mask shoal" "inactive masked"
ok "the mask that an old package has left is lifted, and an administrator's stays"
