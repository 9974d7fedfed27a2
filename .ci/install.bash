# Sourced by the other scripts: functions that print messages, and install or unpack Debian packages.

say() { printf '      %s\n' "$*" >&2; }

fail() {
    printf 'error: %s\n' "$*" >&2
    exit 1
}

may_install() { [ "$(id -u)" = 0 ] || sudo -n true 2>/dev/null; }

as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n "$@"; fi; }

# is_at_least VERSION MINIMUM
is_at_least() { printf '%s\n' "$2" "$1" | sort --version-sort --check=quiet; }

# apt_install PACKAGE...: installs missing packages as root, or with sudo if it needs no password.
apt_install() {
    local missing=() package
    for package in "$@"; do
        dpkg-query -W -f='${Status}' "$package" 2>/dev/null | grep -q 'install ok installed' || missing+=("$package")
    done
    [ ${#missing[@]} -gt 0 ] || return 0
    command -v apt-get >/dev/null || fail "\`${missing[*]}\` missing and there is no apt-get here: install them with your system's package manager"
    may_install || fail "\`${missing[*]}\` missing: run \`sudo apt-get install ${missing[*]}\` and start again"
    say "installing ${missing[*]} system-wide (apt-get, as root)"
    local log lock
    log=$(mktemp)
    # Parallel steps install one after the other: apt-get fails while another one runs.
    mkdir -p .tools
    exec {lock}>.tools/apt.lock
    flock "$lock"
    install_packages() { as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends "${missing[@]}" >>"$log" 2>&1; }
    # The package lists of a new machine are empty or old: update them and try again.
    if ! install_packages; then
        as_root apt-get update -q >>"$log" 2>&1 || true
        install_packages || { tail -n 20 "$log" >&2; fail "apt-get could not install \`${missing[*]}\` (above: its last lines)"; }
    fi
    exec {lock}>&-
    rm -f "$log"
}

# once WHAT DIR FUNCTION [ARGUMENT...]: unless DIR is complete, empties it and calls `FUNCTION ARGUMENT... DIR`.
once() {
    local what=$1 dir=$2
    [ ! -e "$dir/.unpacked" ] || return 0
    mkdir -p "$(dirname "$dir")"
    (
        # Tests that start together unpack once.
        flock 9
        [ ! -e "$dir/.unpacked" ] || exit 0
        say "preparing $what (${dir#"$PWD/"}, once)"
        rm -rf "$dir"
        mkdir "$dir"
        # Bash ignores `set -e` within a condition, such as `once ... || fail`. A new shell does not.
        bash -euo pipefail -c "$(declare -f); \"\$@\"" once "${@:3}" "$dir" >&2 && touch "$dir/.unpacked"
    ) 9>"$dir.lock"
}

# private_apt get|cache ARGUMENT...: runs apt with package lists under .tools/, which any user can update.
private_apt() {
    local state=$PWD/.tools/apt
    local options=(-qq -o "Dir::State::Lists=$state/lists" -o "Dir::Cache=$state/cache" -o Debug::NoLocking=true
        -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= -o Acquire::Languages=none -o "APT::Sandbox::User=$(id -un)")
    mkdir -p "$state/lists/partial" "$state/cache/archives/partial"
    (
        flock 9
        # Mirrors keep only the newest version of a package, so the lists expire after an hour.
        [ -z "$(find "$state/updated" -mmin -60 2>/dev/null)" ] || exit 0
        # One unreachable source need not be the one that has the package.
        apt-get "${options[@]}" update >"$state/update.log" 2>&1 || true
        ! compgen -G "$state/lists/*_Packages*" >/dev/null || touch "$state/updated"
    ) 9>"$state/lock"
    (cd "${APT_DIR:-.}" && "apt-$1" "${options[@]}" "${@:2}")
}

# extract_packages PACKAGE... DIR
extract_packages() {
    local dir=${!#} packages=("${@:1:$#-1}") file
    command -v apt-get >/dev/null || fail "\`$1\` is missing: install it with your package manager"
    APT_DIR=$dir private_apt get download "${packages[@]}" || fail "apt-get cannot download \`$1\`"
    for file in "$dir"/*.deb; do
        dpkg-deb --extract "$file" "$dir"
        rm "$file"
    done
}

# unpack_package PACKAGE DIR: unpacks a Debian package once, without installing it.
unpack_package() { once "$1" "$2" extract_packages "$1"; }

# unpack_with_libraries PACKAGE... DIR: extracts packages, and those of their libraries that this machine lacks.
unpack_with_libraries() {
    local libraries
    # The largest ones are only for JIT compilation, graphics drivers and Perl scripts.
    mapfile -t libraries < <(private_apt get install --simulate --no-install-recommends "${@:1:$#-1}" 2>/dev/null |
        awk '$1 == "Inst" && $2 ~ /^lib/ && $3 !~ /^\[/ && $2 !~ /llvm|libz3|mesa-dri|perl|l10n/ { print $2 }')
    extract_packages "${@:1:$#-1}" "${libraries[@]}" "${!#}"
}

# write_launcher DIR PROGRAM [VARIABLE=VALUE]: writes a script into DIR/launchers that runs an unpacked program with the
# unpacked libraries. The value may refer to DIR as `$root`.
write_launcher() {
    local launcher=$1/launchers/${2##*/} libraries=lib/$(uname -m)-linux-gnu
    mkdir -p "$1/launchers"
    cat >"$launcher" <<END
#!/bin/sh
root=\${0%/launchers/*}
export LD_LIBRARY_PATH="\$root/usr/$libraries:\$root/usr/$libraries/pulseaudio:\$root/$libraries" ${3:-}
exec "\$root/$2" "\$@"
END
    chmod +x "$launcher"
}

# conda_tool NAME VERSION: puts a program on PATH, from conda-forge if it is missing. Fails without micromamba.
conda_tool() {
    PATH=$PATH:$PWD/.tools/$1/bin
    command -v "$1" >/dev/null && return
    command -v micromamba >/dev/null || return
    say "installing $1 (conda-forge, once)"
    micromamba create --quiet --yes --prefix "$PWD/.tools/$1" --override-channels --channel conda-forge "$1=$2" >&2
}

# use_node: puts a Node.js that is new enough first on PATH.
use_node() {
    local dir
    dir=$(tests/find-node) || return
    [ "$(command -v node)" = "$dir/node" ] || PATH=$dir:$PATH
}
