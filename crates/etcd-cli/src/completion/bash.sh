# Completions of PROGRAM for bash. Load them with: source <(PROGRAM completion bash)

__start_PROGRAM() {
    local words=() last=-1 joined=0 index word line directive
    # bash takes `--flag=value` and `http://host` apart at the equals sign and the colon.
    for ((index = 1; index <= COMP_CWORD; index++)); do
        word=${COMP_WORDS[index]}
        if [[ $last -ge 0 && $word == [=:]* ]]; then
            words[last]+=$word
            joined=1
        elif [[ $joined -eq 1 ]]; then
            words[last]+=$word
            joined=0
        else
            words[++last]=$word
        fi
    done

    local typed=${COMP_WORDS[COMP_CWORD]} whole=${words[last]} candidates=()
    [[ $typed == [=:]* ]] && typed=""
    [[ $whole == -*=* ]] && whole=${whole#*=}
    # bash replaces only the last part of a word that it has taken apart.
    local kept=${whole%"$typed"}
    while IFS= read -r line; do
        candidates+=("$line")
    done < <("${COMP_WORDS[0]/#\~/$HOME}" __completeNoDesc "${words[@]}" 2>/dev/null)
    [[ ${#candidates[@]} -gt 0 ]] || return 0
    last=$((${#candidates[@]} - 1))
    directive=${candidates[last]#:}
    unset "candidates[last]"

    COMPREPLY=()
    if ((directive & 16)); then
        compopt -o dirnames +o default
        return 0
    fi
    ((directive & 4)) && compopt +o default
    ((directive & 2)) && compopt -o nospace
    for line in "${candidates[@]}"; do
        [[ $line == "$whole"* ]] && COMPREPLY+=("${line#"$kept"}")
    done
    return 0
}

complete -o default -F __start_PROGRAM PROGRAM
