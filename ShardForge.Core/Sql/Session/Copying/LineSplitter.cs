using System.Buffers;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Session.Copying;

/// <summary>Finds the row boundaries in text and CSV data. The first row decides whether lines end with LF, CR LF or CR.</summary>
/// <remarks>The search resumes where it stopped, so a long row that arrives in pieces is scanned only once.</remarks>
internal sealed class LineSplitter(CopyOptions options)
{
    private const byte Return = (byte)'\r', Feed = (byte)'\n';

    private readonly SearchValues<byte> _special =
        options.IsCsv ? SearchValues.Create(Return, Feed, options.Quote, options.Escape) : SearchValues.Create("\r\n\\"u8);

    private (byte First, int Length)? _ending;
    private int _searched;
    private bool _isQuoted;

    /// <summary>The number of line breaks inside quotes in all rows so far.</summary>
    public long QuotedBreakCount { get; private set; }

    /// <summary>Consumes a row. <paramref name="line"/> excludes the line ending, and is valid until the input is refilled.</summary>
    public bool TryTake(CopyInput input, out ReadOnlySpan<byte> line)
    {
        ReadOnlySpan<byte> bytes = line = input.Bytes;
        while (bytes[_searched..].IndexOfAny(_special) is >= 0 and int found)
        {
            int at = _searched += found;
            byte current = bytes[at];
            bool isLast = at + 1 == bytes.Length;
            if (isLast && current != Feed && !input.IsComplete)
                return false;
            byte next = isLast ? default : bytes[at + 1];
            if (current is Return or Feed && !_isQuoted)
            {
                (byte First, int Length) ending = (current, current == Return && next == Feed && _ending != (Return, 1) ? 2 : 1);
                if (ending != (_ending ??= ending))
                    throw MixedEndings(current);
                line = bytes[..at];
                input.Consume(at + ending.Length);
                _searched = 0;
                return true;
            }

            bool escapes = !options.IsCsv || (_isQuoted && current == options.Escape && (next == options.Quote || next == options.Escape));
            _searched += escapes && !isLast ? 2 : 1;
            if (!escapes && current == options.Quote)
                _isQuoted = !_isQuoted;
            else if (current == Feed || (current == Return && next != Feed))
                QuotedBreakCount++;
        }

        _searched = input.IsComplete ? 0 : bytes.Length;
        if (!input.IsComplete || bytes.IsEmpty)
            return false;
        input.Consume(bytes.Length);
        return true;
    }

    private SqlException MixedEndings(byte found)
    {
        string name = found == Return ? "carriage return" : "newline";
        return options.IsCsv
            ? RowParser.BadFormat($"unquoted {name} found in data", $"Use quoted CSV field to represent {name}.")
            : RowParser.BadFormat($"literal {name} found in data", $"Use \"\\{(found == Return ? 'r' : 'n')}\" to represent {name}.");
    }
}
