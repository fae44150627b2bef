using System.Runtime.CompilerServices;
using System.Text;

namespace ShardForge.Cli.Sql;

/// <summary>Reads a script as psql does: statements, backslash commands, and after <c>COPY … FROM STDIN</c> its data up to <c>\.</c>.
/// </summary>
internal sealed class ScriptReader(ILineSource lines)
{
    public const string CutOffWarning = $"WARNING: the dump may be cut off: its last line, '{DumpFooter}', was not read.";

    private const int ChunkCharacters = 128 * 1024;
    private const string DumpHeader = "-- PostgreSQL database dump", DumpFooter = "-- PostgreSQL database dump complete";

    private readonly StatementSplitter _statements = new();
    private readonly Queue<ScriptItem> _ready = [];
    private ScriptItem? _copy;      // the statement whose data comes next
    private int _line;
    private bool _hasEnded;

    /// <summary>Whether pg_dump wrote the script.</summary>
    public bool IsDump { get; private set; }

    /// <summary>Whether the reader has seen the first line of a pg_dump script but not yet its last line.</summary>
    public bool IsInDump { get; private set; }

    /// <summary>Returns the next statement or command, or null at the end. Unread data of the previous COPY is skipped.</summary>
    /// <param name="prompt">Returns the interactive prompt, given whether a statement is unfinished.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <exception cref="InvalidDataException">The input ends inside a comment, a quote or the data of COPY.</exception>
    public async Task<ScriptItem?> ReadAsync(Func<bool, string>? prompt, CancellationToken cancellationToken)
    {
        // Nothing is skipped interactively, because a user who saw COPY fail will not type its data.
        while (_copy is not null && !lines.IsInteractive)
            await ReadDataLineAsync(cancellationToken);
        while (_ready.Count == 0 && !_hasEnded)
        {
            if (await ReadLineAsync(prompt?.Invoke(_statements.IsOpen) ?? "", cancellationToken) is { } line)
                Add(line);
            else
                End();
        }

        ScriptItem? item = _ready.Count > 0 ? _ready.Dequeue() : null;
        _copy = item is { ReadsStdin: true } ? item : null;
        return item;
    }

    /// <summary>Returns the data of the most recently read COPY, in UTF-8.</summary>
    public async IAsyncEnumerable<ReadOnlyMemory<byte>> ReadDataAsync([EnumeratorCancellation] CancellationToken cancellationToken)
    {
        StringBuilder chunk = new();
        while (_copy is not null)
        {
            chunk.Append(await ReadDataLineAsync(cancellationToken));
            if (chunk.Length < ChunkCharacters && _copy is not null)
                continue;
            yield return Encoding.UTF8.GetBytes(chunk.ToString());
            chunk.Clear();
        }
    }

    private void Add(string line)
    {
        if (!_statements.IsOpen && line.AsSpan().TrimEnd() is DumpHeader or DumpFooter)
            (IsDump, IsInDump) = (true, line.AsSpan().TrimEnd() is DumpHeader);
        foreach (ScriptItem item in _statements.Add(line, _line))
            _ready.Enqueue(item);
    }

    private void End()
    {
        _hasEnded = true;
        if (lines.IsInteractive)
            return;
        if (_statements.Unterminated is { } open)
            throw new InvalidDataException(open);

        // The last statement of a script needs no semicolon.
        if (_statements.TakeStatement() is { } last)
            _ready.Enqueue(last);
    }

    // Returns an empty string at the end marker.
    private async ValueTask<string> ReadDataLineAsync(CancellationToken cancellationToken)
    {
        string line = await ReadLineAsync(">>", cancellationToken) ?? throw new InvalidDataException(
            $"The data of the COPY in line {_copy!.Line} does not end with a line that has only \\. in it. The input may be cut off.");
        if (line.AsSpan().TrimEnd("\r\n") is not "\\.")
            return line;
        _copy = null;
        return "";
    }

    private async ValueTask<string?> ReadLineAsync(string prompt, CancellationToken cancellationToken)
    {
        _line++;
        string? line = await lines.ReadAsync(prompt, cancellationToken);
        if (line?.Contains('\0') == true)
            throw new InvalidDataException($"Line {_line} has a zero byte: the input is no text, or needs --encoding.");
        return line is not null && lines.IsInteractive ? $"{line}\n" : line;
    }
}
