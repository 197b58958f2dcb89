# shellcheck shell=bash disable=SC2034  # the variables are for the commands that source this file
# Reads ci/parts/table: `parts` has the names in their order, and the other arrays have one property each, by name.
# `commands` has one command in each line, and `tests` the names of modules and tests in the part's `profile`.

parts=()
declare -A minutes place description commands profile tests needs

read_table() {
    local line name time where text word rest
    while IFS= read -r line; do
        if [[ $line != ' '* ]]; then
            IFS='|' read -r name time where text <<<"${line// | /|}"
            parts+=("$name")
            minutes[$name]=$time place[$name]=$where description[$name]=$text
            commands[$name]='' profile[$name]='' tests[$name]='' needs[$name]=''
            continue
        fi
        read -r word rest <<<"$line"
        case $word in
            run) commands[$name]+=${commands[$name]:+$'\n'}$rest ;;
            needs) needs[$name]+=" $rest" ;;
            default | net | vm | cluster)
                [[ ${profile[$name]:-$word} == "$word" ]] || { echo "ci/parts/table: $name has two profiles" >&2 && return 1; }
                profile[$name]=$word tests[$name]+=${tests[$name]:+ }$rest
                ;;
            *) echo "ci/parts/table: $name has an unknown line: $word" >&2 && return 1 ;;
        esac
    done < <(sed -E '/^ *(#|$)/d' ci/parts/table)
    for name in "${parts[@]}"; do
        case ${profile[$name]} in
            default) needs[$name]+=" programs" ;;
            net) needs[$name]+=" root programs" ;;
            cluster | vm) needs[$name]+=" image" ;;
        esac
        if has "$name" image; then needs[$name]+=" root programs"; fi
    done
}

# has PART NEED: succeeds if the part has this need.
has() { [[ " ${needs[$1]} " == *" $2 "* ]]; }

read_table
