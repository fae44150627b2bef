using System.Buffers.Text;
using System.Text;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Session.Copying;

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

    public required bool[] ForcesNull { get; init; }

    public required bool[] ForcesNotNull { get; init; }

    public override bool TryRead(CopyInput input, SqlValue[] row)
    {
        while (!_hasEnded && _lines.TryTake(input, out ReadOnlySpan<byte> line))
        {
            bool isFirst = ++_rowCount == 1;
            bool isHeader = isFirst && options.Header != CopyHeader.None;
            Line = _rowCount + _lines.QuotedBreakCount;
            if (isFirst && line.StartsWith(Encoding.UTF8.Preamble))
                line = line[Encoding.UTF8.Preamble.Length..];
            _hasEnded = line.SequenceEqual(@"\."u8);
            if (_hasEnded)
                break;
            Read(line, isHeader, row);
            LineOfRow = Line++;
            if (!isHeader)
                return true;
        }

        if (_hasEnded)
            input.Consume(input.Bytes.Length);
        return false;
    }

    private void Read(ReadOnlySpan<byte> line, bool isHeader, SqlValue[] row)
    {
        try
        {
            if (isHeader)
                CheckHeader(line);
            else
                ReadFields(line, row);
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

    private void ReadFields(ReadOnlySpan<byte> line, SqlValue[] row)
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
            if (options.Default is { } marker && written.SequenceEqual(marker))
                AddDefault(i);
            else if (written.SequenceEqual(options.Null) ? !ForcesNotNull[i] : ForcesNull[i] && value.SequenceEqual(options.Null))
                row[i] = SqlValue.Null;
            else
                row[i] = Parse(columns[i], value);
        }

        if (at <= line.Length && !line.IsEmpty)
            throw ExtraData();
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
