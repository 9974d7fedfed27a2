# shellcheck shell=bash
# Sourced after .ci/install.bash: functions that unpack pinned packages into .tools/. None of them needs root.

# download URL SHA256 FILE
download() {
    curl --fail --silent --show-error --location --connect-timeout 20 --max-time 900 --output "$3" "$1" || fail "cannot download $1"
    sha256sum --check --status <<<"$2 $3" || fail "$1 does not have the pinned SHA-256"
}

# extract_zip FILE DIR
extract_zip() {
    if command -v unzip >/dev/null; then
        unzip -q -o "$1" -d "$2"
    elif command -v python3 >/dev/null; then
        python3 -m zipfile --extract "$1" "$2"
    else
        fail "cannot unpack $1: install unzip or Python 3"
    fi
}

# unpack_wheel REQUIREMENT DIR: unpacks this machine's wheel of `NAME==VERSION --hash=...` from pip's index.
unpack_wheel() {
    echo "$1" >"$2/requirements.txt"
    python3 -m pip download --quiet --disable-pip-version-check --no-deps --only-binary :all: --require-hashes \
        --requirement "$2/requirements.txt" --dest "$2"
    extract_zip "$2"/*.whl "$2"
    rm "$2"/*.whl
}

# unpack_conda PROGRAM DIR: unpacks the packages that tests/conda.txt lists for a program. Each is a zip of tar archives.
unpack_conda() {
    local dir=$2 package sha256
    local channel=https://conda.anaconda.org/conda-forge/linux-64
    [ "$(uname -m)" = x86_64 ] || fail "no build of $1 is pinned for $(uname -m)"
    PATH=$PATH:$PWD/.tools/zstd/usr/bin
    command -v zstd >/dev/null || unpack_package zstd .tools/zstd
    while read -r _ package sha256; do
        mkdir "$dir/package"
        download "$channel/$package.conda" "$sha256" "$dir/package/zip"
        extract_zip "$dir/package/zip" "$dir/package"
        tar --extract --zstd --no-same-owner --anchored --exclude=include --file "$dir"/package/pkg-*.tar.zst --directory "$dir"
        rm -r "$dir/package"
    done < <(grep "^$1 " tests/conda.txt)
}
