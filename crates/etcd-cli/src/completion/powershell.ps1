# Completions of PROGRAM for PowerShell. Load them with:
#   PROGRAM completion powershell | Out-String | Invoke-Expression

Register-ArgumentCompleter -Native -CommandName 'PROGRAM' -ScriptBlock {
    param($WordToComplete, $CommandAst, $CursorPosition)

    $Words = @($CommandAst.CommandElements |
        Where-Object { $_.Extent.StartOffset -lt $CursorPosition } |
        ForEach-Object { $_.Extent.Text.Trim('"', "'") })
    $Program = $Words[0]
    $Arguments = @($Words | Select-Object -Skip 1)
    if (-not $WordToComplete) {
        # Older versions drop an empty argument unless it is quoted.
        $Native = $PSVersionTable.PSVersion -ge [version]'7.3'
        $Arguments += if ($Native -and $PSNativeCommandArgumentPassing -ne 'Legacy') { '' } else { '""' }
    }
    $Lines = @(& $Program __complete @Arguments 2>$null)
    if ($Lines.Count -lt 2) {
        # Nothing is known of what follows: PowerShell offers files.
        return
    }

    $Flag = if ($WordToComplete -match '^(-[^=]*=)') { $Matches[1] } else { '' }
    $Lines | Select-Object -SkipLast 1 | ForEach-Object {
        $Word, $Meaning = $_ -split "`t", 2
        if (-not $Meaning) { $Meaning = $Word }
        if ("$Flag$Word" -like "$WordToComplete*") {
            [System.Management.Automation.CompletionResult]::new(
                "$Flag$Word", $Word, 'ParameterValue', $Meaning)
        }
    }
}
