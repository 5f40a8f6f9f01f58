#compdef PROGRAM
# Completions of PROGRAM for zsh. Load them with: source <(PROGRAM completion zsh)

_PROGRAM() {
    local -a lines candidates
    local line directive
    lines=("${(@f)$("${words[1]}" __complete "${(@Q)words[2,CURRENT]}" 2>/dev/null)}")
    directive=${lines[-1]#:}
    [[ $directive == <-> ]] || return 1
    for line in "${(@)lines[1,-2]}"; do
        # _describe separates the meaning by a colon.
        line=${line//:/\\:}
        candidates+=("${line/$'\t'/:}")
    done

    # What follows an equals sign is completed by itself.
    compset -P '-*='
    if (( directive & 16 )); then
        _files -/
    elif (( $#candidates && directive & 2 )); then
        _describe -V 'PROGRAM' candidates -S ''
    elif (( $#candidates )); then
        _describe -V 'PROGRAM' candidates
    elif (( ! (directive & 4) )); then
        _files
    fi
}

if [[ ${funcstack[1]} == _PROGRAM ]]; then
    _PROGRAM "$@"
elif (( $+functions[compdef] )); then
    compdef _PROGRAM PROGRAM
fi
