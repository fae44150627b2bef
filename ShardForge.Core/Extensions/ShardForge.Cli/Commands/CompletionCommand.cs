using System.CommandLine;

namespace ShardForge.Cli.Commands;

/// <summary>The command <c>completion</c>, which prints a tab-completion script that asks this program for suggestions.</summary>
internal static class CompletionCommand
{
    private const string Bash = """
        _shardforge() {
            local IFS=$'\n'
            COMPREPLY=($(shardforge "[suggest:$COMP_POINT]" "$COMP_LINE" 2> /dev/null))
        }
        complete -o default -F _shardforge shardforge

        """;

    private const string Zsh = """
        _shardforge() {
            local -a found
            found=("${(@f)$(shardforge "[suggest:$CURSOR]" "$BUFFER" 2> /dev/null)}")
            compadd -a found || _files
        }
        compdef _shardforge shardforge

        """;

    private const string PowerShell = """
        Register-ArgumentCompleter -Native -CommandName shardforge -ScriptBlock {
            param($word, $line, $position)
            shardforge "[suggest:$position]" "$line" 2> $null | ForEach-Object {
                [System.Management.Automation.CompletionResult]::new($_, $_, 'ParameterValue', $_)
            }
        }

        """;

    public static Command Create(ToolHost host)
    {
        Argument<string> shell = new("shell") { Description = "bash, zsh or powershell." };
        shell.AcceptOnlyFromAmong("bash", "zsh", "powershell");
        ToolCommand command = new("completion", "Prints a script that completes commands and options in a shell.",
            "eval \"$(shardforge completion bash)\"                                    # in ~/.bashrc",
            "eval \"$(shardforge completion zsh)\"                                     # in ~/.zshrc, after compinit",
            "shardforge completion powershell | Out-String | Invoke-Expression       # in $PROFILE") { shell };
        command.SetAction(parsed => host.Console.Output.Write(
            parsed.GetRequiredValue(shell) switch { "bash" => Bash, "zsh" => Zsh, _ => PowerShell }));
        return command;
    }
}
