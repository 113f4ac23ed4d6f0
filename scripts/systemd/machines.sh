# shellcheck shell=bash disable=SC2016
# Machines node1 (192.0.2.1), node2, … on a switch, whose other port is the test at 192.0.2.254. Their disks are in
# memory. They end with the test's PID namespace.

make_switch() {
  mount -t tmpfs tmpfs /run
  ip link set lo up
  ip link add switch type bridge
  ip addr add 192.0.2.254/24 dev switch
  ip link set switch up
}

# make_disk NODE
make_disk() {
  local dir=/run/$1 disk=/run/$1/disk
  mkdir -p "$dir"/{upper,work,disk,containerd}
  mount -t overlay -o "lowerdir=$ROOT,upperdir=$dir/upper,workdir=$dir/work" overlay "$disk"
  echo "$1" > "$disk/etc/hostname"
  tr -d - < /proc/sys/kernel/random/uuid > "$disk/etc/machine-id"
  # As on a real machine, the address goes away during the shutdown.
  cat > "$disk/etc/systemd/system/address.service" <<UNIT
[Unit]
Description=The machine's address
Wants=network.target
Before=network.target network-online.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip link set eth0 up
ExecStart=ip addr add 192.0.2.${1#node}/24 dev eth0
ExecStart=ip route add default via 192.0.2.254
ExecStop=ip addr flush dev eth0
[Install]
WantedBy=multi-user.target network-online.target
UNIT
  # With version 1, systemd-nspawn mounts the machine's own control groups read-only.
  cat > "$disk/etc/systemd/system/cgroups.service" <<'UNIT'
[Unit]
Description=Writable control groups
Before=containerd.service shoal.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -ec 'for d in $$(findmnt -nlo TARGET -t cgroup,cgroup2); do mount -o remount,bind,rw $$d; done'
[Install]
WantedBy=multi-user.target
UNIT
  systemctl --root "$disk" -q enable address.service cgroups.service
}

# run_machine NODE runs a machine until it is switched off. Each boot has a new network namespace.
run_machine() {
  local node=$1 status=133
  while [ $status = 133 ]; do # the machine has asked for a reboot
    status=0
    ip netns add "$node"
    ip link add "$node" type veth peer name eth0 address "52:54:00:00:02:0${node#node}" netns "$node"
    ip link set "$node" master switch up
    ( enter_group "$node-$BASHPID"
      echo "$BASHPID" > "/run/$node/pid.new"; mv "/run/$node/pid"{.new,}
      # Of the kernel's settings, the machine can write only those of its network.
      SYSTEMD_NSPAWN_API_VFS_WRITABLE=network exec systemd-nspawn --quiet --boot --register=no --keep-unit --console=pipe \
        --directory "/run/$node/disk" --machine "$node" --network-namespace-path "/run/netns/$node" \
        --resolv-conf=off --timezone=off --link-journal=no --capability=CAP_NET_ADMIN,CAP_IPC_LOCK,CAP_BPF,CAP_PERFMON \
        --system-call-filter='@keyring bpf' --bind "/run/$node/containerd:/var/lib/containerd" --bind-ro "$FILES:/srv/files"
    ) </dev/null >>"/run/$node/console" 2>&1 || status=$?
    ip link del "$node"
    ip netns del "$node"
  done
  touch "/run/$node/off"
}

# on NODE COMMAND... runs a line of the shell as root on a machine.
on() {
  local init
  init=$(pgrep -P "$(<"/run/$1/pid")") || return
  timeout --foreground --kill-after 5 "${LIMIT:-300}" nsenter --target "$init" --all --root --wd env -i HOME=/root LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive \
    PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin bash -euo pipefail -c "${*:2}"
}

booted() { on "$1" '[[ $(systemctl is-system-running) =~ running|degraded ]]'; }

# boot NODE... makes new machines, and waits until they run.
boot() {
  local node
  for node; do make_disk "$node"; run_machine "$node" & done
  for node; do await "$node boots" booted "$node"; done
}

has_another_boot() { [ "$(<"/run/$1/pid")" != "$2" ] && on "$1" systemctl is-active basic.target; }

# reboot NODE returns early in the next boot. No command may enter a machine that goes down: systemd stops all its
# processes for a moment, and nsenter then stops itself for good.
reboot() {
  local pid
  pid=$(<"/run/$1/pid")
  kill -s RTMIN+5 "$(pgrep -P "$pid")" # as 'systemctl reboot', see systemd(1)
  # Less than the 90 s that systemd waits for a process that doesn't end.
  LIMIT=80 await "$1 boots again" has_another_boot "$1" "$pid"
}

# discard NODE... switches machines off, and deletes their disks.
discard() {
  local node
  for node; do
    save_journal "$node"
    kill -KILL "$(pgrep -P "$(<"/run/$node/pid")")"
    await "$node is off" test -e "/run/$node/off"
    umount -l "/run/$node/disk"
    rm -rf --one-file-system "/run/$node"
  done
}

save_journal() {
  { cat "/run/$1/console"; journalctl -q --no-pager -o short-precise -D "/run/$1/disk/var/log/journal"; } >> "$LOGS/$1.log" 2>&1 || true
}
