# shellcheck shell=bash
ln -s /usr/bin/python3 /usr/local/bin/python
# As in the official image, pip works without a virtual environment.  It finds the shop's requirements installed.
rm /usr/lib/python3*/EXTERNALLY-MANAGED
printf '%s\n' '[global]' 'no-index = true' >/etc/pip.conf
# The pip of Debian 13 does not start without the bundle of certificate authorities.
cat /usr/share/ca-certificates/mozilla/*.crt >/etc/ssl/certs/ca-certificates.crt
# Layers have no modification times, so the bytecode must not depend on them.
python -m compileall -q -f --invalidation-mode unchecked-hash /usr/lib/python3*
