#!/bin/sh
set -e
# Before the files are there, so that the socket's group is there when the agent starts.
case "$1" in
    install|upgrade)
        if ! getent group shoal >/dev/null; then
            if command -v addgroup >/dev/null 2>&1; then
                addgroup --quiet --system shoal
            else
                groupadd --system shoal
            fi
        fi
        ;;
esac
# postinst can't tell an upgrade from an installation after a removal, which has stopped the agent.
if [ "$1" = install ] && [ -d /run/systemd/system ]; then
    touch /run/shoal.installing
fi
