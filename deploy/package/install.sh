#!/bin/sh
# Installs Shoal from this directory on a machine with systemd or OpenRC, without a package:
#   ./install.sh [--no-start]     install, or upgrade (tasks go on)
#   ./install.sh --uninstall      stop the agent and remove the program; tasks and
#                                 /var/lib/shoal stay: 'shoal leave' before ends them
# PREFIX (default /usr/local) is where the program goes, DESTDIR before all paths.
# A unit that an administrator has masked or disabled stays so.
set -eu
cd "$(dirname "$0")"
# shellcheck source=deploy/package/unit.sh
. ./unit.sh
prefix=${PREFIX:-/usr/local} dest=${DESTDIR:-} start=1 systemd='' openrc=''
if [ -z "$dest" ] && [ -d /run/systemd/system ]; then systemd=1; fi
if [ -z "$dest$systemd" ] && [ -d /run/openrc ]; then openrc=1; fi
case "${1:-}" in
    "" | --uninstall) ;;
    --no-start) start= ;;
    *) echo "install.sh: unknown argument $1: use --no-start or --uninstall" >&2; exit 2 ;;
esac
if [ -z "$dest" ]; then
    if [ "$(id -u)" != 0 ]; then echo "install.sh: run it as root" >&2; exit 1; fi
    lift_old_mask || true
fi
# A mask takes the unit's usual place. systemd finds the other one once the mask is gone.
unit=$dest/etc/systemd/system/shoal.service behind_mask=$dest/usr/local/lib/systemd/system/shoal.service
if [ "$(readlink "$unit")" = /dev/null ]; then unit=$behind_mask; fi

if [ "${1:-}" = --uninstall ]; then
    if [ -n "$systemd" ]; then
        systemctl stop shoal.service || true
        systemctl disable shoal.service || true
    fi
    if [ -n "$openrc" ] && [ -e /etc/init.d/shoal ]; then
        rc-service shoal stop || true
        rm -f /etc/init.d/shoal /etc/runlevels/*/shoal
    fi
    rm -f "$dest$prefix/bin/shoal" "$dest/opt/cni/bin/shoal-cni" "$unit" "$behind_mask" "$dest$prefix/share/man/man1"/shoal*.1.gz \
        "$dest$prefix/share/bash-completion/completions/shoal" "$dest/usr/lib/sysctl.d/30-shoal.conf" \
        "$dest/usr/lib/modules-load.d/shoal.conf" "$dest/etc/needrestart/conf.d/shoal.conf" "$dest/usr/lib/NetworkManager/conf.d/30-shoal.conf"
    for program in address/*; do rm -f "$dest$prefix/share/shoal/$program"; done
    rmdir "$dest$prefix/share/shoal/address" "$dest$prefix/share/shoal" 2>/dev/null || true
    if [ -n "$systemd" ]; then systemctl daemon-reload; fi
    if [ -n "$(ls "$dest/var/lib/shoal/volumes" 2>/dev/null)" ]; then echo "shoal: the volumes stay in /var/lib/shoal/volumes."; fi
    exit 0
fi

# It is an upgrade if the unit is there, and an agent has run.
upgrade=
if [ -d /var/lib/shoal ] && { [ -f "$unit" ] || [ -f "$behind_mask" ]; }; then upgrade=1; fi
install -D -m 755 shoal "$dest$prefix/bin/shoal"
install -d "$(dirname "$unit")" "$dest/opt/cni/bin"
ln -sf "$prefix/bin/shoal" "$dest/opt/cni/bin/shoal-cni"
rm -f "$behind_mask"
sed "s#/usr/bin/shoal#$prefix/bin/shoal#" shoal.service > "$unit"
[ -e "$dest/etc/default/shoal" ] || install -D -m 644 shoal.default "$dest/etc/default/shoal"
install -D -m 644 sysctl.conf "$dest/usr/lib/sysctl.d/30-shoal.conf"
install -D -m 644 modules-load.conf "$dest/usr/lib/modules-load.d/shoal.conf"
install -D -m 644 needrestart.conf "$dest/etc/needrestart/conf.d/shoal.conf"
install -D -m 644 networkmanager.conf "$dest/usr/lib/NetworkManager/conf.d/30-shoal.conf"
install -D -m 644 completion/shoal "$dest$prefix/share/bash-completion/completions/shoal"
install -d "$dest$prefix/share/man/man1" "$dest$prefix/share/shoal/address"
install -m 755 address/* "$dest$prefix/share/shoal/address/"
install -m 644 man/*.1.gz "$dest$prefix/share/man/man1/"
[ -z "$dest" ] || exit 0
if grep -q '^shoal:' /etc/group || getent group shoal >/dev/null 2>&1; then :
elif command -v groupadd >/dev/null; then groupadd --system shoal
else addgroup -S shoal # BusyBox
fi
if [ -n "$openrc" ]; then
    new=1
    if [ -e /etc/init.d/shoal ] && [ -d /var/lib/shoal ]; then new=; fi # after --no-start, no agent has run
    sed "s#/usr/bin/shoal#$prefix/bin/shoal#" shoal.openrc > /etc/init.d/shoal
    chmod 755 /etc/init.d/shoal
    [ -n "$start" ] || exit 0
    [ -z "$new" ] || rc-update --quiet add shoal default
    if [ -n "$new" ] || rc-service --quiet shoal status; then
        rc-service --quiet shoal restart
        report_running "$prefix/bin/shoal"
    else
        echo "shoal: the agent is stopped. To start it: 'rc-service shoal start'." >&2
    fi
elif [ -n "$start" ] && [ -z "$systemd" ]; then
    report_no_manager "$prefix/bin/shoal"
elif [ -n "$start" ]; then
    load_settings
    case $upgrade:$(systemctl is-enabled shoal.service) in
        *:masked*) ;;
        1:disabled) systemctl try-restart shoal.service || true ;;
        *) systemctl reenable --quiet shoal.service; systemctl restart shoal.service || true ;;
    esac
    report_agent "$prefix/bin/shoal"
fi
