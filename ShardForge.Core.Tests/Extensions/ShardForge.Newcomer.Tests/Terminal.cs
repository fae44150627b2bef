using System.Diagnostics;
using System.Text.RegularExpressions;

namespace ShardForge.Tests.Newcomer;

/// <summary>
/// A bash of a user with the given home, which keeps its folder, variables and jobs between commands. Disposing it kills the jobs.
/// </summary>
internal sealed partial class Terminal : IAsyncDisposable
{
    private readonly DirectoryInfo _scripts = Directory.CreateTempSubdirectory("shardforge-terminal-");
    private readonly Process _bash;
    private int _count;

    public Terminal(string home)
    {
        ProcessStartInfo start = new("bash")
        {
            WorkingDirectory = home,
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            UseShellExecute = false,
        };

        // The test runner's own SDK, and this user's packages and settings, must not reach the newcomer.
        foreach (string name in start.Environment.Keys.Where(static name => Inherited().IsMatch(name)).ToList())
            start.Environment.Remove(name);
        start.Environment["HOME"] = start.Environment["DOTNET_CLI_HOME"] = home;
        start.Environment["DOTNET_NOLOGO"] = start.Environment["MSBUILDDISABLENODEREUSE"] = "1";
        start.Environment["UseSharedCompilation"] = "false";
        start.Environment["no_proxy"] = $"127.0.0.1,{Environment.GetEnvironmentVariable("no_proxy")}";
        _bash = Process.Start(start)!;
    }

    /// <summary>Runs commands, and fails the test if one of them fails.</summary>
    /// <returns>Their standard output and error.</returns>
    public async Task<string> RunAsync(string commands)
    {
        (bool succeeded, string output) = await TryAsync(commands);
        Assert.That(succeeded, $"This failed:\n{commands}\n{output}");
        return output;
    }

    public async Task<(bool Succeeded, string Output)> TryAsync(string commands)
    {
        // Each call has its own file for the output, because the jobs that it starts keep writing there.
        string script = Path.Combine(_scripts.FullName, $"{++_count}.sh"), log = $"{script}.log";
        await File.WriteAllTextAsync(script, commands);
        await TestContext.Out.WriteLineAsync($"$ {commands.TrimEnd()}");
        await _bash.StandardInput.WriteLineAsync(
            $"failed=0; trap failed=1 ERR; source '{script}' < /dev/null > '{log}' 2>&1; echo $failed");
        Task<string?> answer = _bash.StandardOutput.ReadLineAsync();
        await ((Task)answer.WaitAsync(TimeSpan.FromMinutes(8))).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        string output = KilledJob().Replace(await File.ReadAllTextAsync(log), "");
        Assert.That(answer.IsCompleted, $"This did not end:\n{commands}\n{output}");
        return (await answer == "0", output);
    }

    /// <summary>Writes a file into the current folder, as an editor would.</summary>
    public async Task SaveAsync(string name, string text) =>
        await File.WriteAllTextAsync(Path.Combine((await RunAsync("pwd")).TrimEnd(), name), text);

    public async ValueTask DisposeAsync()
    {
        _bash.Kill(entireProcessTree: true);
        await _bash.WaitForExitAsync();
        _bash.Dispose();
        _scripts.Delete(recursive: true);
    }

    [GeneratedRegex("^(?:MSBuild|XDG_|NUGET_PACKAGES$|SHARDFORGE_|CONFIGURATION$|CI$)", RegexOptions.IgnoreCase)]
    private static partial Regex Inherited();

    [GeneratedRegex(@"^.*: line \d+: +\d+ Killed .*\n", RegexOptions.Multiline)]
    private static partial Regex KilledJob();
}
