# shellcheck shell=bash
# Turns unpacked packages into a small system.  It runs in the image's root, before the application's setup.sh.
umask 022
rm -rf /var/run /usr/share/{doc,info,locale,man} /usr/lib/*/gconv
mkdir -p /dev /proc /root /run /sys /usr/local/{bin,lib} /var
install -d -m 1777 /tmp /var/tmp
ln -s /run /var/run
for applet in $(busybox --list); do
  [ -n "$(type -P "$applet")" ] || ln -sf busybox "/usr/bin/$applet"
done
printf '%s\n' 'passwd: files' 'group: files' 'hosts: files dns' >/etc/nsswitch.conf
install -m 644 entrypoint-functions.sh /usr/local/lib
[ ! -e docker-entrypoint.sh ] || install docker-entrypoint.sh /usr/local/bin

# add_user NAME ID HOME: adds a user, and a group of the same name and id.
add_user() {
  echo "$1:x:$2:$2::$3:/bin/sh" >>/etc/passwd
  echo "$1:x:$2:" >>/etc/group
}
add_user root 0 /root
add_user www-data 33 /var/www
add_user nobody 65534 /nonexistent
