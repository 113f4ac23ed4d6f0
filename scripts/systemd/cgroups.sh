# shellcheck shell=bash
# The control groups of the machines. Each machine sees its own as the root, so its limits can't reach the host.

# top_groups prints the run's group in each hierarchy.
top_groups() {
  local controllers path
  if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    echo "/sys/fs/cgroup/$GROUP" # version 2 hands no controllers down from a group with processes
    return
  fi
  while IFS=: read -r _ controllers path; do
    controllers=${controllers#name=}
    [ ! -d "/sys/fs/cgroup/${controllers:-unified}" ] || echo "/sys/fs/cgroup/${controllers:-unified}${path%/}/$GROUP"
  done < /proc/self/cgroup
}

TOPS=$(top_groups)

# enter_group NAME moves the calling shell into a new group.
enter_group() {
  local top dir file self=$BASHPID
  for top in $TOPS; do
    for dir in "$top" "$top/$1"; do
      mkdir -p "$dir"
      for file in cpuset.cpus cpuset.mems; do
        [ ! -e "$dir/cpuset.cpu_exclusive" ] || cat "$dir/../$file" > "$dir/$file"
      done
    done
    # The machines have to answer while a compiler runs beside them.
    [ ! -e "$top/cpu.shares" ] || echo 8192 > "$top/cpu.shares"
    [ ! -e "$top/cpu.weight" ] || echo 800 > "$top/cpu.weight"
    if [ -e "$top/cgroup.controllers" ]; then
      for file in $(<"$top/cgroup.controllers"); do echo "+$file" > "$top/cgroup.subtree_control"; done
    fi
    echo "$self" > "$dir/cgroup.procs"
  done
}

remove_groups() {
  local top end=$((SECONDS + 30))
  for top in $TOPS; do
    while [ -d "$top" ] && ! find "$top" -depth -type d -delete 2>/dev/null; do
      [ $SECONDS -lt $end ] || { echo "test-systemd: can't remove the control group $top" >&2; return 1; }
      sleep 0.2
    done
  done
}
