# shellcheck shell=bash disable=SC2016,SC2154
# systemd-resolved, NetworkManager and systemd-networkd with their default settings. They come to a running node, and
# are reloaded and restarted under requests. The last two get the node's address by DHCP.

serve_outside --interface=switch --dhcp-range=192.0.2.0,static --dhcp-host=52:54:00:00:02:02,192.0.2.2 --dhcp-leasefile=/run/leases
boot node1 node2
install_deb node1
install_deb node2
everything
must node1 shoal address create --constraint node.hostname==node2 public 192.0.2.100
works() { all_ways 2 && reaches_outside node2 && answers 2 http://192.0.2.100:8080/; }
outlasts() {
  local command
  for command; do
    under_requests node2 must node2 "$command; sleep 2"
    LIMIT=30 await "all works after '$command'" works
  done
  reboot node2
  await "the nodes are ready" ready 2
  must node1 shoal svc rebalance web
  await "all works after a reboot" works
  healthy node2
}
leaves_devices() { never_says "$(on node2 nmcli -t device | grep -v :unmanaged:)" '^sh'; }
await "all works" works

must node2 'mkdir /etc/systemd/resolved.conf.d; printf "[Resolve]\nDNS=192.0.2.254\n" > /etc/systemd/resolved.conf.d/dns.conf
  apt-get -qq install systemd-resolved; systemctl reload dbus; systemctl restart systemd-resolved
  ln -sf ../run/systemd/resolve/stub-resolv.conf /etc/resolv.conf'
must node2 grep 127.0.0.53 /etc/resolv.conf
must node1 shoal svc update -q --publish-add 53:9000/udp web
await "port 53 is published beside it" answers 2 udp://192.0.2.2:53
must node2 getent hosts outside.test
await "all works with the stub resolver" works
outlasts "resolvectl flush-caches" "systemctl restart systemd-resolved"
ok "systemd-resolved"

must node2 'apt-get -qq install network-manager; systemctl reload dbus; systemctl start NetworkManager; systemctl disable address.service
  nmcli connection add type ethernet ifname eth0 con-name wired; nmcli connection up wired'
await "all works with NetworkManager" works
outlasts "systemctl reload NetworkManager" "nmcli connection reload" "nmcli device reapply eth0" "systemctl restart NetworkManager"
says "$(on node2 ip -4 addr show dev eth0)" "192.0.2.2/24 .*dynamic"
leaves_devices
must node1 shoal cluster update --mesh
await "all works in the mesh" works
outlasts "systemctl restart NetworkManager"
leaves_devices
ok "NetworkManager"

must node2 'printf "[Match]\nName=eth0\n[Network]\nDHCP=ipv4\n" > /etc/systemd/network/eth0.network
  systemctl mask NetworkManager NetworkManager-wait-online; systemctl enable systemd-networkd'
outlasts
outlasts "networkctl reload" "systemctl restart systemd-networkd"
says "$(on node2 networkctl list eth0)" "routable +configured"
ok "systemd-networkd"
