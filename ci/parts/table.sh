# shellcheck shell=bash disable=SC2034  # the variables are for the commands that source this file
# Reads ci/parts/table: `parts` has the names in their order, and the other arrays have one column each, by name.

parts=()
declare -A minutes plain tests needs description

read_table() {
    local name time place selection wanted text
    while IFS='|' read -r name time place selection wanted text; do
        case ${selection%% *} in
            default) wanted+=" programs" ;;
            net) wanted+=" root programs" ;;
            cluster | vm) wanted+=" image" ;;
        esac
        [[ " $wanted " != *" image "* ]] || wanted+=" root programs"
        parts+=("$name")
        minutes[$name]=$time plain[$name]=$place tests[$name]=$selection needs[$name]=$wanted description[$name]=$text
    done < <(sed -E '/^(#|$)/d; s/ *\| */|/g' ci/parts/table)
}
read_table

# has PART NEED: succeeds if the part has this need.
has() { [[ " ${needs[$1]} " == *" $2 "* ]]; }
