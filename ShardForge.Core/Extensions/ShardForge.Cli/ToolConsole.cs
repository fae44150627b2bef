using System.Text;

namespace ShardForge.Cli;

/// <summary>The command's standard streams. Results go to standard output, and messages to standard error.</summary>
internal sealed class ToolConsole : IAsyncDisposable
{
    private static readonly UTF8Encoding s_utf8 = new(encoderShouldEmitUTF8Identifier: false);

    /// <summary>Whether standard output is a terminal, so that results are formatted for people.</summary>
    public bool IsTerminal { get; init; }

    /// <summary>Whether a user can be asked for confirmation.</summary>
    public bool CanAsk { get; init; }

    /// <summary>Whether standard error is a terminal, so that progress is worth showing.</summary>
    public bool ShowsProgress { get; init; }

    /// <summary>The clock for relative times such as <c>10m</c>.</summary>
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

    /// <summary>Writes bytes unchanged to standard output. One that only takes text gets them as UTF-8.</summary>
    public async Task WriteBytesAsync(ReadOnlyMemory<byte> bytes, CancellationToken cancellationToken)
    {
        await Output.FlushAsync(cancellationToken);
        if (Output is StreamWriter { BaseStream: { } stream })
            await stream.WriteAsync(bytes, cancellationToken);
        else
            await Output.WriteAsync(s_utf8.GetString(bytes.Span).AsMemory(), cancellationToken);
    }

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
