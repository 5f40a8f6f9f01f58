# Completions of PROGRAM for fish. Load them with: PROGRAM completion fish | source

function __PROGRAM_complete
    set -l words (commandline --tokenize --cut-at-cursor)
    set -l typed (commandline --current-token --cut-at-cursor)
    set -l lines ($words[1] __complete $words[2..-1] "$typed" 2>/dev/null)
    set -q lines[1]; or return
    set -l directive (string replace ':' '' -- $lines[-1])
    set -e lines[-1]

    # The value behind an equals sign is completed together with its flag.
    set -l flag (string match --regex -- '^-.*?=' "$typed")
    set -l value (string replace --regex -- '^-.*?=' '' "$typed")
    if test (math "floor($directive / 16) % 2") -eq 1
        set lines (__fish_complete_directories "$value" '')
    else if not set -q lines[1]; and test (math "floor($directive / 4) % 2") -eq 0
        set lines (__fish_complete_path "$value")
    end
    for line in $lines
        echo -- "$flag$line"
    end
end

complete --command PROGRAM --erase
complete --command PROGRAM --no-files --arguments '(__PROGRAM_complete)'
