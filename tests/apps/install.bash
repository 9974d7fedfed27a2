# shellcheck shell=bash
# Sourced after .ci/install.bash: functions that install the pinned packages of the applications and their linters.

# python_packages NAME: installs tests/apps/requirements/NAME.txt into .tools/apps/NAME, unless it is there.
python_packages() {
    local pinned=tests/apps/requirements/$1.txt dir=.tools/apps/$1 venv=.tools/apps/python
    ! cmp --silent "$pinned" "$dir/installed.txt" || return 0
    say "installing $pinned (PyPI, once)"
    if [ ! -x "$venv/bin/pip" ]; then
        python3 -c 'import ensurepip' 2>/dev/null || apt_install python3-venv
        python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))' || fail 'the applications need Python 3.11 or later'
        python3 -m venv "$venv"
    fi
    rm -rf "$dir"
    "$venv/bin/python" -m pip install --quiet --disable-pip-version-check --require-hashes --no-deps \
        --target "$dir" --requirement "$pinned" >&2
    cp "$pinned" "$dir/installed.txt"
}

node_packages() {
    use_node
    [ ! tests/apps/node_modules/.package-lock.json -nt tests/apps/package-lock.json ] || return 0
    say 'installing tests/apps/package-lock.json (npm, once)'
    npm ci --prefix tests/apps --ignore-scripts --no-audit --no-fund --loglevel error >&2
}
