# shellcheck shell=bash disable=SC2016,SC2154
# The Ansible playbook with its inventory, over ssh, by the command of docs/start/install.md.
# Before: cp "$(scripts/systemd/release)" "$FILES/released.deb"

ssh-keygen -q -t ed25519 -N '' -f /run/key
# new NODE... boots machines with sshd, and a user with sudo.
new() {
  local node jobs=()
  boot "$@"
  for node; do
    must "$node" "apt-get -qq install openssh-server sudo; useradd -m admin; echo 'admin ALL=NOPASSWD: ALL' > /etc/sudoers.d/admin
      install -D -o admin <(echo '$(</run/key.pub)') ~admin/.ssh/authorized_keys; echo 127.0.1.1 $node >> /etc/hosts
      systemctl start ssh" &
    jobs+=($!)
  done
  for node in "${jobs[@]}"; do wait "$node"; done
}
# A copy of the checkout has the files that the command needs. make has done its part.
mkdir -p /run/clone/{deploy,bin/package,stubs}; cp -r deploy/ansible /run/clone/deploy; ln -s /bin/true /run/clone/stubs/make
inventory=/run/clone/deploy/ansible/inventory.ini
built() { cp "$FILES/$1" "/run/clone/bin/package/shoal_1_$(dpkg --print-architecture).deb"; }
# playbook [ARGUMENT...] puts its output into $said.
playbook() {
  local commands
  commands=$(block start/install.md "With Ansible" 1)
  said=$(cd /run/clone && PATH=/run/clone/stubs:$PATH LC_ALL=C.UTF-8 ANSIBLE_HOME=/run/ansible ANSIBLE_PRIVATE_KEY_FILE=/run/key \
    ANSIBLE_SSH_COMMON_ARGS='-F none -o StrictHostKeyChecking=no -o UserKnownHostsFile=/run/known_hosts' ANSIBLE_PIPELINING=1 ANSIBLE_REMOTE_USER=admin \
    ANSIBLE_SSH_CONTROL_PATH_DIR=/run/ansible ANSIBLE_PYTHON_INTERPRETER=/usr/bin/python3 bash -e -c "$commands $*" </dev/null 2>&1 | cat)
}
play() { playbook "$@" || fail "the playbook has failed: $said"; echo "$said" >> "$LOGS/playbook"; }
# replace NODE makes a new machine of that name and address.
replace() { discard "$1"; new "$1"; rm -f /run/known_hosts /run/ansible/[0-9a-f]*; }
nodes() { on node2 shoal node ls -o json | node_states; }
has() { same "the nodes" "$(nodes)" "$*"; }
cluster_of() { on "$1" shoal info -o json | jq -r .cluster; }
flags_of() { on "$1" 'tr "\0" " " < /proc/$(systemctl show -P MainPID shoal)/cmdline'; }
managers=$(echo node{1..3}:manager:ready)

new node{1..4}
must node4 'dpkg -r containerd; touch /var/lib/apt/periodic/update-success-stamp || touch /var/lib/apt/lists'
sed -i /^node5/d "$inventory"
built released.deb
play
has "$managers" node4:worker:ready
ok "the first run makes a cluster"

for node in node{1..4}; do must "$node" shoal image load -i /srv/files/whoami.tar; done
web 4
must node2 'sed -i "s/^SHOAL_AGENT_ARGS=.*/SHOAL_AGENT_ARGS=\"--metrics-addr 192.0.2.2:9947\"/" /etc/default/shoal; systemctl restart shoal'
agents=$(for node in node{1..4}; do agent_pid "$node"; done)
play
same "hosts without a change" "$(grep -c 'changed=0' <<<"$said")" 4
same "the agents" "$(for node in node{1..4}; do agent_pid "$node"; done)" "$agents"
ok "the second run changes nothing"

built shoal.deb
replicas=$(programs node{1..4})
under_requests node4 play
same "the replicas" "$(programs node{1..4})" "$replicas"
same "the versions" "$(on node1 shoal node ls -o json | jq 'map(.build) | unique | length')" 1
same "waits for a ready node" "$(sed -n '/^TASK .Wait until/,/^$/p' "$LOGS/playbook" | grep -c '^ok')" 4
says "$(flags_of node2)" --metrics-addr
ok "an upgrade loses no request, and keeps the agent's flags"

new node5
sed '/^node5/s/$/ shoal_agent_args="--log-level debug"/' deploy/ansible/inventory.ini > "$inventory"
play --limit node5
has "$managers" node{4,5}:worker:ready
says "$(flags_of node5)" '--log-level debug'
ok "one more node joins, with its own flags"

cluster=$(cluster_of node2)
replace node1
play --limit node1
same "the cluster of the new node1" "$(cluster_of node1)" "$cluster"
await "the new node1 has replaced the old" has "$managers" node{4,5}:worker:ready
ok "a new first manager joins the cluster that the others have"

must node2 dpkg -r shoal
must node4 'systemctl stop shoal; systemctl mask shoal'
play --limit node2,node4
same "the units" "$(unit_state node2), $(unit_state node4)" "active enabled, inactive masked"
must node1 shoal cluster update --autolock
! playbook -e shoal_agent_args=--log-level=info || fail "the playbook has gone on after it had locked a manager: $said"
says "$said" "Run 'shoal unlock'"
ok "it leaves a mask, and stops at a locked manager"

discard node2 node3
replace node1
! playbook --limit node1 || fail "the playbook has succeeded without the workers' managers: $said"
says "$said" 'node5, node4 belong to a cluster'
same "the cluster of node1" "$(cluster_of node1)" ""
ok "it makes no second cluster beside workers that have lost their managers"
