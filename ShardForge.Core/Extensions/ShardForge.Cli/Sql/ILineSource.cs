using System.Text;

namespace ShardForge.Cli.Sql;

/// <summary>Where the SQL shell gets its lines: from a person at a terminal, or from a pipe.</summary>
internal interface ILineSource
{
    /// <summary>Somebody reads what comes, and can go on after an error.</summary>
    bool IsInteractive { get; }

    /// <summary>The next line, with its line end unless a person typed it; null at the end.</summary>
    Task<string?> ReadAsync(string prompt, CancellationToken cancellationToken);

    /// <summary>Runs a statement, and ends it where the person presses Ctrl+C.</summary>
    Task RunAsync(Func<CancellationToken, Task> statement, CancellationToken cancellationToken);
}

/// <summary>The lines of a file or a pipe. Each keeps its end (LF, CRLF or CR), because inside a string that is data.</summary>
internal sealed class PlainLines(TextReader reader) : ILineSource
{
    private readonly StringBuilder _line = new();

    public bool IsInteractive => false;

    public Task<string?> ReadAsync(string prompt, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        return Task.FromResult(Read());
    }

    /// <exception cref="InvalidDataException">The bytes of a pipe are not UTF-8.</exception>
    public string? Read()
    {
        _line.Clear();
        try
        {
            for (int next; (next = reader.Read()) >= 0;)
            {
                _line.Append((char)next);
                if (next == '\n' || (next == '\r' && reader.Peek() != '\n'))
                    break;
            }
        }
        catch (DecoderFallbackException error)
        {
            throw new InvalidDataException("The input is not UTF-8. With '--file -' its encoding is detected, or can be given.", error);
        }

        return _line.Length == 0 ? null : _line.ToString();
    }

    public Task RunAsync(Func<CancellationToken, Task> statement, CancellationToken cancellationToken) => statement(cancellationToken);
}
