# shellcheck shell=bash
# Sourced by .ci/test: finds the programs that a tier's tests need, and notes which tests cannot run here.

# Each reason for a skip, and its tests as a nextest filter.
skip_reasons=()
skip_filters=()
# The skips that fail a run with CI=true.
unexpected_skips=0

# leave_out REASON [MODULE...]: skips these modules or tests of any crate. Each is a regular expression.
leave_out() {
    local module filter='none()'
    for module in "${@:2}"; do
        filter+=" + test(/^$module(::|\$)/)"
    done
    say "skipping $1"
    skip_reasons+=("$1")
    skip_filters+=("$filter")
}

# skip REASON [MODULE...]: the same for tests that a CI must run.
skip() {
    leave_out "$@"
    unexpected_skips=$((unexpected_skips + 1))
}

# needs PROGRAM VARIABLE [MODULE...]: exports the path that tests/find-PROGRAM prints, or skips the modules and fails.
needs() {
    local path log=target/test-logs/find-$1.log
    if path=$({ "tests/find-$1" 2>&1 >&3 | tee "$log" >&2; } 3>&1); then
        export "$2=$path"
    else
        unset "$2"
        skip "the tests with $1: $(tail -n 1 "$log" | sed 's/^error: //')" "${@:3}"
        return 1
    fi
}

find_for_quick_tests() {
    needs postgres POSTGRES_PATH '(\w+::)*postgres' 'compat::gate::(\w+::)+postgres_\w+' \
        notify::audit_export::tests::only_the_postgres_leader_exports store::access
    needs node NODE_DIR experiments::openfeature && use_node
    needs chromium CHROMIUM_PATH
}

find_for_other_tests() {
    [ -n "${POSTGRES_PATH:-}" ] || skip 'several controllers and experiments, which need PostgreSQL' \
        experiments installing::demo::long kubernetes::{node::incidents,outages} leader releasing::statistics::blind_spots::long \
        operating::{leader,provisional,several} releasing::shipping::{,lost_state::}long several_controllers shared_access
    command -v openssl >/dev/null || (apt_install openssl) || skip 'certificates that only openssl makes' postgres
    { command -v jq && command -v git || (apt_install jq git); } >/dev/null ||
        skip 'the CI recipes, which need jq and git' releasing::shipping::recipes
    needs prometheus PROMETHEUS_PATH operating::alerts releasing::statistics::sources releasing::guardrails
    needs faketime FAKETIME_PATH releasing::interruptions installing::doctor operating::envoys::long
    needs nginx NGINX_PATH installing::init::{pages,unnoticed::releasing} traffic::audiences traffic::caches traffic::chains::users traffic::spellings::long
    needs kubernetes KUBERNETES_PATH kubernetes
    needs kubelet KUBELET_PATH kubernetes::node
    needs applications APPLICATIONS_PATH installing::init::{chain,pages,unnoticed::releasing} kubernetes::streams releasing::applications
    needs luajit LUAJIT_PATH kubernetes::{argocd,gitops}
    needs compose COMPOSE_PATH installing::init::container
    [ "$(id -u)" = 0 ] || skip 'Envoy as another user, which needs root' installing::init::container
    needs openfeature OPENFEATURE_PATH experiments::openfeature
    if ! { command -v nft && command -v ip || (apt_install nftables iproute2); } >/dev/null || ! unshare --map-root-user --net --mount true; then
        skip 'partitions, full disks and a read-only root, which need nftables, iproute2, and root or user namespaces' \
            installing::init::container installing::oci_image::long operating::promises::partition operating::several state
    fi
}

# needed_by_long PROGRAM VARIABLE MODULE...: as `needs`, if one of the tests in `wanted` is in these modules.
needed_by_long() {
    local modules
    modules=$(IFS='|'; echo "${*:3}")
    if [ -z "$wanted" ] || grep -qE "^($modules)(::|\$)" <<<"$wanted"; then
        needs "$@"
    fi
}

# find_for_long_tests [NAME...]: finds what these tests need, or what all do.
find_for_long_tests() {
    local wanted
    local upgrades=('installing::init::evidence::json::long::controller_\w+' releasing::shipping::upgrades kubernetes::node::restarts::long)
    wanted=$(printf '%s\n' "$@")
    needed_by_long docker DOCKER_PATH installing::compose
    needed_by_long tomcat TOMCAT_PATH traffic::spellings::long
    needed_by_long apache APACHE_PATH 'traffic::caches::long::apache_\w+'
    needed_by_long varnish VARNISH_PATH 'traffic::caches::long::varnish_\w+'
    if [ $# = 0 ]; then
        needs previous OMBRE_RELEASE_BIN "${upgrades[@]}"
    else
        leave_out 'the upgrades from the last release, whose build takes too long for a merge' "${upgrades[@]}"
    fi
}

# No package has these programs.
find_control_planes() {
    [ -n "${GITOPS_PATH:-}" ] ||
        leave_out 'the real Argo CD and Flux: set GITOPS_PATH, as the scripts in tests/gitops say' kubernetes::gitops::long::real
    [ -n "${ISTIOD_PATH:-}" ] ||
        leave_out 'the real istiod: set ISTIOD_PATH, as tests/src/kubernetes/mesh.rs says' meshes::real::{,both::}istio
    [ -n "${ENVOY_GATEWAY_PATH:-}" ] ||
        leave_out 'the real Envoy Gateway: set ENVOY_GATEWAY_PATH, as tests/src/kubernetes/mesh.rs says' meshes::real::{,both::}gateway
    [ -n "${ISTIO_BOOKINFO:-}" ] || leave_out "Istio's Bookinfo: set ISTIO_BOOKINFO" 'meshes::real::istio::long::bookinfo_\w+'
    [ -n "${ENVOY_GATEWAY_QUICKSTART:-}" ] ||
        leave_out "Envoy Gateway's quickstart: set ENVOY_GATEWAY_QUICKSTART" 'meshes::real::gateway::long::quickstart_\w+'
}
