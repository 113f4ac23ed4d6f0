# shellcheck shell=bash disable=SC2016,SC2154
# Boots with file servers that are slow or down. No task may write to an empty mount point, and the agent and other
# tasks must not wait.

boot node1
install_deb node1
cluster worker
web 1
# The type "share" stands for NFS. Its server is a directory, and the mount waits until the test lets it answer.
on node1 'cat > /sbin/mount.share; chmod +x /sbin/mount.share' <<'HELPER'
#!/bin/sh
until [ -e "/srv/$1.answers" ]; do [ ! -e "/srv/$1.refuses" ] || exit 32; sleep 0.2; done
exec mount --bind "/srv/$1" "$2"
HELPER
# A writer notes its start and its end. The second one's command doesn't show where.
on node1 'cat > /usr/local/bin/writer; chmod +x /usr/local/bin/writer' <<'WRITER'
#!/bin/sh
file=${1:-/mnt/my-share/unnamed}
trap 'sleep 2; echo stop >> "$file"; exit 0' TERM
until echo start >> "$file"; do sleep 0.2; done
while :; do sleep 0.2; done
WRITER
must node1 'mkdir -p /srv/{needed,optional} /mnt/{nfs,my-share}; touch /srv/{needed,optional}.answers
  echo "needed /mnt/nfs share _netdev,x-systemd.mount-timeout=0 0 0" > /etc/fstab
  echo "optional /mnt/my-share share _netdev,nofail,x-systemd.mount-timeout=0 0 0" >> /etc/fstab
  systemctl daemon-reload; systemctl start /mnt/nfs /mnt/my-share'
scripts/demo-image --tag shell:1 "$FILES/shell.tar" /bin/sh /bin/sleep
must node1 shoal image load -i /srv/files/shell.tar
create="shoal svc create -q --restart-delay 1s --name"
container="--no-resolve-image --mount type=bind,source=/usr/local/bin/writer,target=/writer"
must node1 "$create single --single-writer -- writer /mnt/nfs/single"
must node1 "$create named -- writer /mnt/my-share/named"
must node1 "$create unnamed -- writer"
must node1 "$create bind $container --mount type=bind,source=/mnt/nfs,target=/data shell:1 /writer /data/bind"
must node1 "$create above $container --mount type=bind,source=/mnt,target=/mnt shell:1 /writer /mnt/my-share/above"
must node1 "shoal volume create --opt type=none --opt o=bind --opt device=/mnt/my-share on-share"
must node1 "$create volume $container --mount source=on-share,target=/data shell:1 /writer /data/volume"
must node1 "shoal run -d --restart always --name own -v /usr/local/bin/writer:/writer -v /mnt/nfs/new:/data shell:1 /writer /data/own"

written='needed/single optional/named optional/unnamed needed/bind optional/above optional/volume needed/new/own'
# all_have LINES succeeds if each writer's file on its server has these lines. It then empties the files.
all_have() { on node1 "cd /srv; for f in $written; do [ \"\$(xargs < \$f)\" = '$1' ] || { echo \"\$f has: \$(<\$f)\"; exit 1; }; done; truncate -s 0 $written"; }
own_disk_is_empty() { same "files on the node's own disk" "$(find /run/node1/upper/mnt -mindepth 2)" ""; }
tasks() { on node1 shoal ps -a --no-trunc; }
tell() { tasks | grep -E "$1"; }
await "all write to their shares" all_have start

must node1 rm /srv/{needed,optional}.answers
reboot node1
all_have stop >/run/out || fail "a task has lost its share before it had stopped: $(</run/out)"
ok "at shutdown, tasks have their shares until they have stopped"

await "the agent and a task without a share run" answers 1 http://192.0.2.1:8080/
await "a container says what it waits for" tell "bind.*waiting for the node to mount /mnt/nfs"
sleep 3 # in which nothing may be written
own_disk_is_empty
must node1 touch /srv/needed.answers
await "a host task runs that may not need the optional share" running unnamed 1
await "the single writer waits for all shares" tell "single.*preparing"
sleep 2
own_disk_is_empty
must node1 touch /srv/optional.answers
await "all write to their shares" all_have start
own_disk_is_empty
ok "with slow shares, the agent starts at once, and tasks start when they have their files"

must node1 'rm /srv/{needed,optional}.answers; touch /srv/{needed,optional}.refuses'
reboot node1
all_have stop >/run/out || fail "a task has lost its share before it had stopped: $(</run/out)"
await "the agent and a task without a share run" answers 1 http://192.0.2.1:8080/
for name in single bind own; do await "$name says why it can't start" tell "$name.*/mnt/nfs is not mounted"; done
for name in named volume; do await "$name says why it can't start" tell "$name.*/mnt/my-share is not mounted"; done
await "tasks run that may not need a share" running above 1
sleep 2
own_disk_is_empty
must node1 'touch /srv/{needed,optional}.answers; systemctl start /mnt/nfs /mnt/my-share; shoal svc update -q --force above'
await "all write to their shares" all_have start
own_disk_is_empty
ok "with servers that are down, tasks say so, and start once the shares are mounted"
