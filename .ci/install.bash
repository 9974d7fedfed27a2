# Sourced by the other scripts: functions that print messages and install Debian packages.

say() { printf '      %s\n' "$*" >&2; }

fail() {
    printf 'error: %s\n' "$*" >&2
    exit 1
}

may_install() { [ "$(id -u)" = 0 ] || sudo -n true 2>/dev/null; }

as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n "$@"; fi; }

# apt_update: fetches the package lists if this user may install packages.
apt_update() { may_install && as_root apt-get update -q >/dev/null 2>&1 || true; }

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

# unpack_package PACKAGE DIR: unpacks a Debian package once, without installing it.
unpack_package() {
    local package=$1 dir=$2
    [ ! -e "$dir/.unpacked" ] || return 0
    command -v apt-get >/dev/null || fail "there is no apt-get here to get \`$package\`"
    say "unpacking $package (Debian package, once)"
    rm -rf "$dir"
    mkdir -p "$dir"
    download_package() { (cd "$dir" && apt-get download "$package" >/dev/null 2>&1); }
    # The package lists of a new machine are empty or old.
    download_package || { apt_update; download_package; } || fail "apt-get cannot download \`$package\`"
    dpkg-deb --extract "$dir/$package"_*.deb "$dir"
    rm "$dir/$package"_*.deb
    touch "$dir/.unpacked"
}

# conda_tool NAME VERSION: puts a program on PATH, from conda-forge if it is missing. Fails without micromamba.
conda_tool() {
    PATH=$PATH:$PWD/.tools/$1/bin
    command -v "$1" >/dev/null && return
    command -v micromamba >/dev/null || return
    say "installing $1 (conda-forge, once)"
    micromamba create --quiet --yes --prefix "$PWD/.tools/$1" --override-channels --channel conda-forge "$1=$2" >&2
}
