# shellcheck shell=bash disable=SC2016,SC2154
# Upgrades from each release under requests, and of machines that a release has left masked.
# Before: for c in $(scripts/systemd/release); do cp "$(scripts/systemd/release "$c")" "$FILES"; done

upgrade() { install_deb "$1"; await "the nodes are ready" ready 2; }
upgrade_both() { upgrade node2; upgrade node1; }

for release in $(scripts/systemd/release); do
  boot node1 node2
  install_deb node1 "$release.deb"
  install_deb node2 "$release.deb"
  cluster manager node2
  web 2
  await "web answers" answers_task 2 node1 http://web/
  replicas=$(programs node1 node2)
  under_requests node1 upgrade_both
  same "the replicas after the upgrade from $release" "$(programs node1 node2)" "$replicas"
  never_says "$(on node1 shoal node ls -o wide)" "$release"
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
  ok "from $release: no request is lost, the tasks go on, needrestart is content, and the node boots"
done

# The removal of each release before 1.0.0 leaves a mask, by the same scripts.
release=098e1f9
boot node1
# after COMMANDS STATE
after() {
  must node1 "dpkg -P shoal; rm -f /etc/systemd/system/shoal.service; old='dpkg -i /srv/files/$release.deb'; \$old; $1"
  install_deb node1
  same "after '$1', the unit" "$(unit_state node1)" "$2"
}
after 'dpkg -r shoal' "active enabled"
after 'dpkg -r shoal; $old' "active enabled"
reboot node1
await "the agent runs after a boot" on node1 shoal info
after 'systemctl disable shoal; dpkg -r shoal' "inactive disabled"
after 'systemctl mask shoal; dpkg -r shoal' "inactive masked"
after 'dpkg -r shoal; $old; systemctl unmask shoal; systemctl mask shoal' "inactive masked"
ok "the mask that a release has left is lifted, and an administrator's stays"
