# Usage: unshare --mount --pid --fork --net sh debiancron.sh ROOT WORK
# Gives the crontabs in WORK/etc/cron.d to the cron that is unpacked in ROOT. It has an /etc, a /run and a spool of
# its own, so it sees no crontab of the machine, and changes none.
set -eu
root=$1 work=$2
mount --bind "$work/etc" /etc
mount -t tmpfs none /var/spool
[ ! -S /dev/log ] || mount --bind /dev/null /dev/log
mount --bind "$work/run" /run
mkdir -p /var/spool/cron/crontabs /etc/pam.d
echo 'root:x:0:0::/:/bin/sh' >/etc/passwd
echo 'crontab:x:1:' >/etc/group
printf '%s required pam_permit.so\n' auth account session >/etc/pam.d/cron
LD_PRELOAD=$work/cronclock.so "$root/usr/sbin/cron" -f
