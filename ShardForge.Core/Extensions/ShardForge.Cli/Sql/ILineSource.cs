using System.Text;

namespace ShardForge.Cli.Sql;

/// <summary>The SQL shell's input: a terminal, or a file or pipe.</summary>
internal interface ILineSource
{
    /// <summary>Whether a person is typing, so that the shell should continue after an error.</summary>
    bool IsInteractive { get; }

    /// <summary>Returns the next line, or null at the end. The line ending is included unless the input is interactive.</summary>
    Task<string?> ReadAsync(string prompt, CancellationToken cancellationToken);

    /// <summary>Runs a statement, and cancels it if the user presses Ctrl+C.</summary>
    Task RunAsync(Func<CancellationToken, Task> statement, CancellationToken cancellationToken);
}

/// <summary>
/// Reads lines from a file or pipe. Each keeps its ending (LF, CRLF or CR), because inside a string literal that is data.
/// </summary>
internal sealed class PlainLines(TextReader reader) : ILineSource
{
    private readonly StringBuilder _line = new();

    public bool IsInteractive => false;

    public Task<string?> ReadAsync(string prompt, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        return Task.FromResult(Read());
    }

    public string? Read()
    {
        _line.Clear();
        for (int next; (next = reader.Read()) >= 0;)
        {
            _line.Append((char)next);
            if (next == '\n' || (next == '\r' && reader.Peek() != '\n'))
                break;
        }

        return _line.Length == 0 ? null : _line.ToString();
    }

    public Task RunAsync(Func<CancellationToken, Task> statement, CancellationToken cancellationToken) => statement(cancellationToken);
}
