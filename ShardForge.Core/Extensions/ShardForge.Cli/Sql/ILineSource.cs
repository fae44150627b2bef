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
    private int _number;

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

        // A pipe is read only once, so its reader marks invalid bytes, and all lines before them still run.
        string line = _line.ToString();
        _number++;
        if (reader is StreamReader { CurrentEncoding: { DecoderFallback: DecoderReplacementFallback mark } encoding }
            && line.Contains(mark.DefaultString, StringComparison.Ordinal))
        {
            throw new InvalidDataException($"Line {_number} is not valid {encoding.WebName.ToUpperInvariant()}. The statements that end "
                + "before it have run. Give the others to '--file -' with --encoding.");
        }

        return line.Length == 0 ? null : line;
    }

    public Task RunAsync(Func<CancellationToken, Task> statement, CancellationToken cancellationToken) => statement(cancellationToken);
}
