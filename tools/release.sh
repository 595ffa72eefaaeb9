#!/bin/sh
# Builds dist/: a source archive, and from it one wheel for each Python given, since mypyc cannot use the stable ABI.
# Each wheel then runs the demo in a new environment outside the checkout.
set -eu
dist=$PWD/dist
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# Each is started, because pyenv has a command also for a version that is not selected.
for python; do
    "$python" -c '' 2> /dev/null || { echo "error: $python does not run; install it, or name others in PYTHONS" >&2; exit 2; }
done
rm -rf "$dist"
.venv/bin/python -m build --quiet --quiet --sdist --outdir "$dist"
for python; do
    echo "building and trying the wheel for $python"
    rm -rf "${work:?}"/*
    "$python" -m venv "$work/venv"
    (
        cd "$work"
        RAINBAND_COMPILE=1 venv/bin/pip wheel --quiet --no-deps --no-cache-dir "$dist"/*.tar.gz
        venv/bin/pip install --quiet ./*.whl
        venv/bin/rainband --version | grep -F '(compiled)'
        venv/bin/rainband demo --files 50 --json
        mv ./*.whl "$dist"
    )
done
ls "$dist"
