# shellcheck shell=sh disable=SC2154
cd /var/lib/cloud/instance || exit 0

# Before the network starts, /home may not be mounted yet.
mount_homes() { [ "$is_local" = false ] || timeout 60 systemctl start local-fs.target; }

if [ -n "$machine_id" ] && [ ! -e "../../data/trilith-$machine_id" ]; then
    : >"../../data/trilith-$machine_id"
    # An ID from before this boot is that of another machine. systemd-networkd identifies itself to DHCP servers with it.
    if [ -s /etc/machine-id ] &&
        [ $(($(date +%s) - $(stat -c %Y /etc/machine-id))) -gt $(($(cut -d . -f 1 /proc/uptime) + 2)) ]; then
        echo "$machine_id" >/etc/machine-id
        [ ! -f /var/lib/dbus/machine-id ] || echo "$machine_id" >/var/lib/dbus/machine-id
        systemctl --no-block try-restart systemd-journald
        if systemctl --quiet is-active systemd-networkd; then
            systemctl restart systemd-networkd
            /lib/systemd/systemd-networkd-wait-online --any --timeout=60
        fi
    fi
    # The seed has changed before this first boot, so cloud-init would keep the host keys of another machine.
    [ "$keeps_host_keys" = false ] || rm -f /etc/ssh/ssh_host_*_key /etc/ssh/ssh_host_*_key.pub
    mount_homes
fi

if [ -n "$change" ] && [ ! -e "trilith-$change" ]; then
    for mark in "../$run"/sem/* "../$run".*/sem/*; do
        [ ! -f "$mark" ] || [ -e "sem/${mark##*/}" ] || cp "$mark" sem/
    done
    rm -f sem/config_ssh
    mount_homes
    # cloud-init creates the users of the user data only once, so their keys are replaced here. An entry is OLD:TYPE:NEW.
    for entry in $replaced_keys; do
        key=${entry%%:*} successor=${entry#*:}
        for file in /root/.ssh/authorized_keys /home/*/.ssh/authorized_keys; do
            if [ -f "$file" ] && grep -qF "$key" "$file"; then
                sed -i "s|[^[:space:]]*[[:space:]]*$key|${successor%:*} ${successor#*:}|" "$file"
            fi
        done
    done
    for key in $removed_keys; do
        for file in /root/.ssh/authorized_keys /home/*/.ssh/authorized_keys; do
            if [ -f "$file" ] && grep -qF "$key" "$file"; then sed -i "\|$key|d" "$file"; fi
        done
    done
    : >"trilith-$change"
fi
