#!/bin/sh
# Creates the device files of macvtap links in a container, as the kernel does on a server. libvirt waits 0.2 s for the
# file of a new link.
ip -oneline monitor link | while read -r _; do
    for tap in /sys/class/macvtap/tap*; do
        [ -e "$tap/dev" ] && [ ! -e "/dev/${tap##*/}" ] && IFS=: read -r major minor <"$tap/dev" &&
            mknod --mode=600 "/dev/${tap##*/}" c "$major" "$minor"
    done
done
