using System.Buffers.Text;
using System.Text;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Session.Copying;

/// <summary>What <c>\.</c> means as the last line of CSV data, if it would be a valid row.</summary>
internal enum LastCsvMarker
{
    Row,
    End,
    Ambiguous,
}

/// <summary>Reads the text and CSV formats of COPY.</summary>
/// <remarks>A byte order mark at the start of the data is skipped, whereas PostgreSQL treats it as part of the first value.</remarks>
internal sealed class TextRowParser(string tableName, Column[] columns, CopyOptions options, EvaluationContext context)
    : RowParser(tableName)
{
    private const int ShownBytesMax = 100;

    private readonly LineSplitter _lines = new(options);
    private readonly FieldSplitter _fields = new(options);
    private string? _headerHint;
    private long _rowCount;
    private bool _hasEnded;

    // Whether the line that was taken last is the marker, and has not been passed on as a row.
    private bool _isAtMarker;

    public required bool[] ForcesNull { get; init; }

    public required bool[] ForcesNotNull { get; init; }

    public required LastCsvMarker LastMarker { get; init; }

    private static ReadOnlySpan<byte> Marker => @"\."u8;

    public override bool TryRead(CopyInput input, SqlValue[] row)
    {
        while (TryTake(input, out ReadOnlySpan<byte> line))
        {
            bool isRow = Read(line, isHeader: _rowCount == 1 && options.Header != CopyHeader.None, row);
            LineOfRow = Line++;
            if (isRow)
                return true;
        }

        if (_hasEnded)
            input.Consume(input.Bytes.Length);
        return false;
    }

    /// <summary>Takes the next line of data. The marker ends the text format wherever it is, but CSV only as its last line.</summary>
    private bool TryTake(CopyInput input, out ReadOnlySpan<byte> line)
    {
        line = Marker;
        if (!_isAtMarker)
        {
            if (!_lines.TryTake(input, out line))
                return false;
            Line = ++_rowCount + _lines.QuotedBreakCount;
            if (_rowCount == 1 && line.StartsWith(Encoding.UTF8.Preamble))
                line = line[Encoding.UTF8.Preamble.Length..];
            _isAtMarker = line.SequenceEqual(Marker);
            if (!_isAtMarker)
                return true;
        }

        _hasEnded = _hasEnded || !options.IsCsv || (input is { IsComplete: true, Bytes.IsEmpty: true } && EndsWithMarker());
        _isAtMarker = _hasEnded || input is { IsComplete: false, Bytes.IsEmpty: true };
        return !_isAtMarker;
    }

    private bool EndsWithMarker() => LastMarker == LastCsvMarker.End || _fields.Count(Marker) != columns.Length
        || (LastMarker == LastCsvMarker.Ambiguous ? throw BadFormat(@"the last line, \., may be a row or the end of the data",
            @"Put it in quotes if it is a row. Otherwise remove it from the file, or write COPY instead of \copy in a script.") : false);

    /// <returns>False if the line is the header, or is skipped.</returns>
    private bool Read(ReadOnlySpan<byte> line, bool isHeader, SqlValue[] row)
    {
        try
        {
            if (isHeader)
                CheckHeader(line);
            return !isHeader && ReadFields(line, row);
        }
        catch (SqlException error)
        {
            // Extra fields are the likely reason for a value that does not fit its column, so they are reported instead.
            SqlException reported = error.Where is not null && _fields.Count(line) > columns.Length ? ExtraData() : error;
            bool isText = reported.SqlState != SqlState.CharacterNotInRepertoire;
            reported.Where ??= isText ? $"{Describe(Line)}: \"{Show(line)}\"" : Describe(Line);
            reported.Hint = CopyHints.ForLine(line, _rowCount, columns, options) ?? reported.Hint ?? _headerHint;
            throw reported;
        }
    }

    private void CheckHeader(ReadOnlySpan<byte> line)
    {
        string header = TextFormat.ReadText(line);
        if (options.Header != CopyHeader.Match)
        {
            _headerHint = CopyHints.ForHeader(header[..Math.Min(header.Length, CopyHints.LookedAtBytesMax)], columns, options);
            return;
        }

        int count = _fields.Count(line);
        if (count != columns.Length)
            throw BadFormat($"wrong number of fields in header line: got {count}, expected {columns.Length}");
        for (int i = 0, at = 0; i < count; i++)
        {
            string name = TextFormat.ReadText(_fields.Read(line[at..], out int length));
            if (name != columns[i].Name)
                throw BadFormat($"column name mismatch in header line field {i + 1}: got \"{name}\", expected \"{columns[i].Name}\"");
            at += length + 1;
        }
    }

    private bool ReadFields(ReadOnlySpan<byte> line, SqlValue[] row)
    {
        Defaults.Clear();
        int at = 0;
        for (int i = 0; i < columns.Length; i++)
        {
            if (at > line.Length)
                throw BadFormat($"missing data for column \"{columns[i].Name}\"");
            ReadOnlySpan<byte> value = _fields.Read(line[at..], out int length);
            ReadOnlySpan<byte> written = line.Slice(at, length);
            at += length + 1;
            bool isNull = written.SequenceEqual(options.Null) ? !ForcesNotNull[i] : ForcesNull[i] && value.SequenceEqual(options.Null);
            if (options.Default is { } marker && written.SequenceEqual(marker))
            {
                AddDefault(i);
            }
            else if (Skipped is null)
            {
                row[i] = isNull ? SqlValue.Null : Parse(columns[i], value);
            }
            else if (!TryParse(i, value, isNull, out row[i]))
            {
                Skip(line, columns[i], isNull ? null : Show(value));
                return false;
            }
        }

        return at <= line.Length && !line.IsEmpty ? throw ExtraData() : true;
    }

    private bool TryParse(int index, ReadOnlySpan<byte> bytes, bool isNull, out SqlValue value)
    {
        value = SqlValue.Null;
        try
        {
            value = isNull ? value : Parse(columns[index], bytes);
        }
        catch (SqlException error) when (error.Where is not null && SkippedRows.IsOfValue(error))
        {
            return false;
        }

        return Skipped!.FitsDomain(index, value);
    }

    // A line that is malformed as a whole fails the load, also if one of its values would have it skipped.
    private void Skip(ReadOnlySpan<byte> line, Column column, string? value)
    {
        _ = TextFormat.ReadText(line);
        if (_fields.Count(line) > columns.Length)
            throw ExtraData();
        Skipped!.Add(Line, column, value);
    }

    private void AddDefault(int index)
    {
        if (columns[index] is { Default: null, SequenceId: null })
            throw BadFormat("unexpected default marker in COPY data", $"Column \"{columns[index].Name}\" has no default value.");
        Defaults.Add(index);
    }

    private SqlValue Parse(Column column, ReadOnlySpan<byte> bytes)
    {
        if ((column.Type == SqlTypes.Int4 || column.Type == SqlTypes.Int8)
            && Utf8Parser.TryParse(bytes, out long number, out int length) && length == bytes.Length
            && (column.Type == SqlTypes.Int8 || number is >= int.MinValue and <= int.MaxValue))
            return SqlValue.From(number);
        if (column.Type == SqlTypes.Bytea && ByteaFormat.TryParseHexadecimal(bytes) is { } decoded)
            return SqlValue.From(decoded);
        string text = TextFormat.ReadText(bytes);
        try
        {
            SqlValue value = column.Type.Format.Parse(text, column.Modifier, context);
            return TypeModifier.Apply(column.Type, value, column.Modifier, isExplicit: false);
        }
        catch (SqlException error)
        {
            error.Where = $"{Describe(Line)}, column {column.Name}: \"{Show(bytes)}\"";
            error.Hint ??= CopyHints.ForValue(text, column, options);
            throw;
        }
    }

    private static SqlException ExtraData() => BadFormat("extra data after last expected column");

    private static string Show(ReadOnlySpan<byte> bytes) => bytes.Length <= ShownBytesMax
        ? Encoding.UTF8.GetString(bytes) : $"{Encoding.UTF8.GetString(bytes[..ShownBytesMax]).TrimEnd('\uFFFD')}...";
}
