# shellcheck shell=bash
# Sourced: writes OCI image archives of one layer, without a container engine. They have no time, so the same files give the
# same archive. The caller puts the image's files into $root.

user=65532
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root
umask 022
mkdir -p "$root"/{dev,proc,run,sys,tmp,var/lib} "$work/layout/blobs/sha256"

pack() { tar --sort=name --mtime=@0 --numeric-owner --format=ustar "$@"; }
digest() { sha256sum "$1" | cut -d ' ' -f 1; }

# add_libraries PROGRAM...: copies the libraries of these programs from this machine. The image has no ld.so.cache, so they
# go to a directory that its loader searches by itself. Fails unless that loader finds them all there.
add_libraries() {
    local program loader directory library
    for program in "$@"; do
        # A static program has no loader.
        loader=$(ldd "$program" 2>/dev/null | grep -oP '^\s+\K/\S+') || continue
        # In a pipe, the loader could die of SIGPIPE when grep stops at the first match.
        directory=$(grep -oPm 1 '/\S+(?= \(system search path\))' <<<"$("$loader" --help)")
        install -D "$loader" "$root$loader"
        for library in $(ldd "$program" | grep -oP '=> \K/\S+'); do
            install -D "$library" "$root$directory/${library##*/}"
        done
        "$root$loader" --inhibit-cache --library-path "$root$directory" --list "$program" >"$work/loaded"
        if grep -F '=>' "$work/loaded" | grep -vF "=> $root/" >&2; then
            echo "error: the image would lack these libraries of $program" >&2
            exit 1
        fi
    done
}

# blob KIND: stores standard input, and prints the fields of its descriptor.
blob() {
    local hash
    cat >"$work/blob"
    hash=$(digest "$work/blob")
    printf '"mediaType":"application/vnd.oci.image.%s","digest":"sha256:%s","size":%s' "$1" "$hash" "$(stat -c %s "$work/blob")"
    mv "$work/blob" "$work/layout/blobs/sha256/$hash"
}

# blob_path DESCRIPTOR
blob_path() { echo "blobs/sha256/$(grep -oP 'sha256:\K\w+' <<<"$1")"; }

# write_archive NAME:TAG ARCHIVE CONFIG [DIRECTORY...]: CONFIG has the fields of the image's `config` in JSON. The directories
# are created for the image's user.
write_archive() {
    local image=$1 archive=$2 fields=$3 media=application/vnd.oci.image layer config manifest full_name
    shift 3
    pack --create --file "$work/layer.tar" --owner=0 --group=0 --directory "$root" .
    if [ $# != 0 ]; then
        (cd "$root" && mkdir -m 700 "$@")
        pack --append --file "$work/layer.tar" --owner=$user --group=$user --directory "$root" "$@"
    fi
    layer=$(gzip --no-name <"$work/layer.tar" | blob layer.v1.tar+gzip)
    config=$(blob config.v1+json <<END
{
  "architecture": "$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')",
  "os": "linux",
  "config": {"User": "$user:$user", $fields},
  "rootfs": {"type": "layers", "diff_ids": ["sha256:$(digest "$work/layer.tar")"]}
}
END
    )
    manifest=$(blob manifest.v1+json <<END
{"schemaVersion": 2, "mediaType": "$media.manifest.v1+json", "config": {$config}, "layers": [{$layer}]}
END
    )
    # containerd names an imported image by this annotation, in the form to which Kubernetes expands a short name.
    [[ $image == */* ]] && full_name=docker.io/$image || full_name=docker.io/library/$image
    cat >"$work/layout/index.json" <<END
{
  "schemaVersion": 2,
  "mediaType": "$media.index.v1+json",
  "manifests": [{$manifest, "annotations": {"org.opencontainers.image.ref.name": "${image##*:}", "io.containerd.image.name": "$full_name"}}]
}
END
    # `docker load` and minikube read this file instead.
    cat >"$work/layout/manifest.json" <<END
[{"Config": "$(blob_path "$config")", "RepoTags": ["$image"], "Layers": ["$(blob_path "$layer")"]}]
END
    echo '{"imageLayoutVersion": "1.0.0"}' >"$work/layout/oci-layout"
    pack --create --file "$archive" --owner=0 --group=0 --directory "$work/layout" blobs index.json manifest.json oci-layout
}
