using System.Text;

namespace ShardForge.Cli;

/// <summary>Where the command reads and writes: results to one side, messages to the other.</summary>
internal sealed class ToolConsole : IAsyncDisposable
{
    private static readonly UTF8Encoding s_utf8 = new(encoderShouldEmitUTF8Identifier: false);

    /// <summary>Results are for people: a table, and not for another program.</summary>
    public bool IsTerminal { get; init; }

    /// <summary>Somebody can answer a question.</summary>
    public bool CanAsk { get; init; }

    /// <summary>Messages are seen while the command runs.</summary>
    public bool ShowsProgress { get; init; }

    /// <summary>What "ten minutes ago" is counted from.</summary>
    public TimeProvider Time { get; init; } = TimeProvider.System;

    public required Stream Input { get; init; }

    public required TextWriter Output { get; init; }

    public required TextWriter Error { get; init; }

    public static ToolConsole OpenStandard() => new()
    {
        IsTerminal = !Console.IsOutputRedirected,
        CanAsk = !Console.IsInputRedirected && !Console.IsErrorRedirected,
        ShowsProgress = !Console.IsErrorRedirected,
        Input = Console.OpenStandardInput(),
        Output = new StreamWriter(Console.OpenStandardOutput(), s_utf8, bufferSize: 64 * 1024),
        Error = new StreamWriter(Console.OpenStandardError(), s_utf8) { AutoFlush = true },
    };

    /// <summary>Writes what is buffered. Returns false if that fails, as it does on a full disk.</summary>
    public async Task<bool> TryFlushAsync()
    {
        try
        {
            await Output.FlushAsync();
            return true;
        }
        catch (IOException)
        {
            return false;
        }
    }

    public async ValueTask DisposeAsync()
    {
        if (await TryFlushAsync())
            await Output.DisposeAsync();
        await Error.DisposeAsync();
        await Input.DisposeAsync();
    }
}
