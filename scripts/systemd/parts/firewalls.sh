# shellcheck shell=bash disable=SC2016,SC2154
# ufw, firewalld and nftables.service with their default settings: doctor names what they block, the manual's rules
# and doctor's commands help, and all of it outlasts a reload and a reboot.

serve_outside
works() { all_ways 2 && reaches_outside node1 && reaches_outside node2; }
both() { local node; for node in node1 node2; do must $node "$@"; done; }
# advice NODE PROGRAM prints the commands that doctor has for the firewall.
advice() { on "$1" 'shoal doctor || true' | grep ' firewall ' | grep -oP "(?<=')$2 [^']*(?=')" | sort -u; }
# outlasts COMMAND... runs each on both nodes.
outlasts() {
  local command
  for command; do
    under_requests node1 both "$command"
    await "all works after '$command'" works
  done
  reboot node2
  await "the nodes are ready" ready 2
  must node1 shoal svc rebalance web
  await "all works after a reboot" works
  healthy node1 node2
}
two_nodes() { boot node1 node2; install_deb node1; install_deb node2; everything; }
# manual PAGE PATTERN prints the lines of a page that match.
manual() { grep -E -- "$2" "docs/$1" || fail "docs/$1 has no line like $2"; }

two_nodes
both "apt-get -qq install ufw; $(manual start/install.md '^ufw allow ')
  ufw --force enable"
await "doctor names ufw" advice node2 iptables
for node in node1 node2; do must $node "$(advice $node iptables)"; done
await "all works with doctor's command" works
for node in node1 node2; do
  manual guides/publish.md '^(:ufw-user-input|-A ufw-after-forward) ' | on $node 'cat > /run/rules; sed -i "/^# End required lines/r /run/rules" /etc/ufw/after.rules'
done
outlasts "ufw reload" "systemctl restart ufw"
discard node1 node2
ok "ufw"

two_nodes
both "apt-get -qq install firewalld; systemctl start firewalld; firewall-cmd --state"
await "doctor names the closed ports" on node2 '{ shoal doctor || true; } | grep "firewalld.*4789/udp"'
both "$(manual start/install.md '^firewall-cmd ' | grep -v shoal-wg)"
await "doctor names firewalld" advice node2 firewall-cmd
for node in node1 node2; do must $node "$(advice $node firewall-cmd)"; done
await "the nodes are ready" ready 2
await "doctor names the interfaces of WireGuard" on node2 '{ shoal doctor || true; } | grep "firewall.*shw0"'
both "$(manual start/install.md '^firewall-cmd .*(shoal-wg|--reload)')"
must node1 shoal svc rebalance web
await "all works with doctor's command" works
outlasts "firewall-cmd --reload" "systemctl restart firewalld"
discard node1 node2
ok "firewalld"

# Debian's /etc/nftables.conf begins with 'flush ruleset', which also deletes Shoal's tables. The agent restores them.
two_nodes
both systemctl enable --now nftables
await "all works" works
both systemctl reload nftables
LIMIT=30 await "all works after a reload" works
outlasts
ok "nftables.service"
