# shellcheck shell=bash
# Runs several checks, and reports all their failures together. To be sourced.

failed_checks=()

# check NAME COMMAND...: runs the command or function, and goes on if it fails.
check() {
    local name=$1 status
    shift
    echo "== after $SECONDS s: $name"
    # In a condition, bash would ignore `set -e` within a function.
    set +e
    (
        set -e
        "$@"
    )
    status=$?
    set -e
    if ((status != 0)); then
        echo "== FAILED: $name"
        failed_checks+=("$name")
    fi
}

# Exits with status 1 if any check so far has failed, and names those.
stop_if_failed() {
    if ((${#failed_checks[@]} > 0)); then
        echo "== failed after $SECONDS s:"
        printf '    %s\n' "${failed_checks[@]}"
        exit 1
    fi
}
