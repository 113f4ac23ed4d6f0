if [ -d /run/systemd/system ]; then systemctl daemon-reload || :; fi
if [ "$1" = 0 ] && [ -n "$(ls /var/lib/shoal/volumes 2>/dev/null)" ]; then
    echo "shoal: the volumes stay in /var/lib/shoal/volumes."
fi
