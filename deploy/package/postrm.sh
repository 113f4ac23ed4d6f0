#!/bin/sh
set -e
kept=/var/lib/shoal/purge # by prerm
volumes=/var/lib/shoal/volumes

# leave takes the node out of its cluster, which ends its tasks and removes their networks.
leave() {
    args=
    if [ -e $kept/default ]; then
        args=$(sed -n 's/^SHOAL_AGENT_ARGS=//p' $kept/default | tail -n 1 | tr -d "\"'")
    fi
    # With a socket of its own, the commands reach this agent whatever root's context is.
    set -- $kept/shoal --socket /run/shoal/purge.sock
    # shellcheck disable=SC2086 # several arguments
    $kept/shoal agent $args --socket /run/shoal/purge.sock >$kept/log 2>&1 &
    agent=$!
    i=0
    until "$@" info >/dev/null 2>&1 || [ $i -ge 30 ]; do
        kill -0 "$agent" 2>/dev/null || break
        i=$((i + 1))
        sleep 1
    done
    left=1
    if ! info=$("$@" info -o json 2>/dev/null); then
        [ ! -e /var/lib/shoal/node.json ] || left=
    elif echo "$info" | grep -Eq '"cluster": *"[a-z0-9]|"locked": *true'; then
        timeout 90 "$@" leave --force || left=
    fi
    if [ -z "$left" ]; then
        echo "shoal: can't remove all tasks and networks of this node. A reboot removes them. The agent said:" >&2
        tail -n 3 $kept/log >&2
    fi
    kill "$agent" 2>/dev/null || true
    wait "$agent" 2>/dev/null || true
}

if [ "$1" = purge ]; then
    if [ -x $kept/shoal ]; then leave; fi
    if command -v deb-systemd-helper >/dev/null 2>&1; then
        deb-systemd-helper purge shoal.service >/dev/null || true
    fi
    # Not what is mounted in it: that may be a volume on a server.
    for path in /var/lib/shoal/* /var/lib/shoal/.[!.]* /run/shoal; do
        [ "$path" != $volumes ] || continue
        if [ "$path" != /run/shoal ] && mountpoint -q "$path"; then
            echo "shoal: what is mounted at $path stays." >&2
        else
            rm -rf --one-file-system "$path" || echo "shoal: what is mounted there stays." >&2
        fi
    done
    rmdir $volumes /var/lib/shoal 2>/dev/null || true
    if [ -n "$(ls $volumes 2>/dev/null)" ]; then
        echo "shoal: the volumes stay in $volumes. Delete that directory if you no longer need their data."
    fi
    # The package has no file there. An administrator's, such as the password of backups, may exist nowhere else.
    if [ -d /etc/shoal ] && ! rmdir /etc/shoal 2>/dev/null; then
        echo "shoal: /etc/shoal stays, because its files are not the package's."
    fi
    if getent group shoal >/dev/null; then
        delgroup --quiet --system --only-if-empty shoal >/dev/null 2>&1 || groupdel shoal 2>/dev/null || true
    fi
fi
# Of an upgrade postinst tells systemd, which need not look at all its units twice.
if [ "$1" != upgrade ] && [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
fi
