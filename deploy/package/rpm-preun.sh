# $1: 0 a removal. Tasks go on: 'shoal leave' before ends them.
if [ "$1" = 0 ]; then
    systemctl --no-reload disable shoal.service >/dev/null 2>&1 || :
    if [ -d /run/systemd/system ]; then systemctl stop shoal.service || :; fi
fi
