# shellcheck shell=bash
ln -s /usr/bin/python3 /usr/local/bin/python
# Layers have no modification times, so the bytecode must not depend on them.
python -m compileall -q -f --invalidation-mode unchecked-hash -x '/(conf/.*_template|bin)/' /usr/lib/python3*
