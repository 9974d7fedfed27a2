# shellcheck shell=bash disable=SC2034
# Sourced: the options of cargo with which `make run` and `make test` build in the profile `demo`.

# Cargo unifies features over the selected packages, so both commands select the same ones.
demo_packages=(--workspace "--exclude=ombre-"{bench,bench-noop,filter-link,simulator} --no-default-features)
# There are no examples. Asking for them turns on the features of dev-dependencies, as the tests do.
demo_programs=("--bin="{ombre,ombre-demo} --examples)
demo_tests=(--lib "--test="{e2e,hashing,language,statistics})
