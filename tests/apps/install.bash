# shellcheck shell=bash
# Sourced after .ci/install.bash: functions that install the pinned packages of the applications and their linters.

# prepare_python DIR: unless DIR has the Python of .python-version, makes it an environment with that Python and pip.
prepare_python() {
    local version
    version=$(<.python-version)
    [ ! -x "$1/bin/python$version" ] || return 0
    rm -rf "$1"
    if "python$version" -c 'import ensurepip' 2>/dev/null; then
        "python$version" -m venv "$1"
    elif command -v micromamba >/dev/null; then
        say "installing Python $version (conda-forge, once)"
        micromamba create --quiet --yes --prefix "$PWD/$1" --override-channels --channel conda-forge "python=$version" pip >&2
    else
        fail "the applications need Python $version: install it with its module venv, or install micromamba"
    fi
}

# python_packages NAME: installs tests/apps/requirements/NAME.txt into .tools/apps/NAME, unless it is there.
python_packages() {
    local pinned=tests/apps/requirements/$1.txt dir=.tools/apps/$1 venv=.tools/apps/python
    ! cmp --silent "$pinned" "$dir/installed.txt" || return 0
    say "installing $pinned (PyPI, once)"
    prepare_python "$venv"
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
