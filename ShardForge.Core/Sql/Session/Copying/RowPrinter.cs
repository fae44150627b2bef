using System.Buffers;
using System.Buffers.Binary;
using System.Text;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Copying;

/// <summary>Formats rows for COPY TO. The returned bytes are valid until the next call.</summary>
internal sealed class RowPrinter(CopyOptions options, SqlType[] types, bool[] forcesQuote, EvaluationContext context)
{
    private readonly ArrayBufferWriter<byte> _row = new();
    private readonly ArrayBufferWriter<byte> _value = new();
    private readonly ClientEncoding? _encoding = ClientValues.EncodingOf(context);
    private readonly SearchValues<byte> _special = options.IsCsv
        ? SearchValues.Create([.. "\r\n"u8, options.Delimiter, options.Quote])
        : SearchValues.Create([.. "\b\t\n\v\f\r\\"u8, options.Delimiter]);

    private bool _isFirst = true;

    public ReadOnlySpan<byte> Print(SqlValue[] row)
    {
        Begin(fieldCount: row.Length);
        for (int i = 0; i < row.Length; i++)
        {
            _value.ResetWrittenCount();
            if (options.IsBinary)
                WriteBinary(row[i], types[i]);
            else
                WriteText(row[i], i);
        }

        _isFirst = false;
        if (options.IsBinary)
            return _row.WrittenSpan;
        _row.Write("\n"u8);
        return options.IsUtf8
            ? _row.WrittenSpan : ServerEncoding.Write(Encoding.UTF8.GetString(_row.WrittenSpan), options.EncodingName, "destination");
    }

    /// <summary>Returns the trailer of the binary format.</summary>
    public ReadOnlySpan<byte> PrintTrailer()
    {
        Begin(fieldCount: -1);
        return _row.WrittenSpan;
    }

    /// <remarks>Drivers expect the header of the binary format in one message with the first row.</remarks>
    private void Begin(int fieldCount)
    {
        _row.ResetWrittenCount();
        if (!options.IsBinary)
            return;
        if (_isFirst)
            _row.Write(BinaryRowParser.Header);
        BinaryPrimitives.WriteInt16BigEndian(_row.GetSpan(sizeof(short)), (short)fieldCount);
        _row.Advance(sizeof(short));
    }

    private void WriteBinary(SqlValue value, SqlType type)
    {
        if (!value.IsNull && _encoding is not null)
            ClientValues.Write(_encoding, type, value, isBinary: true, _value, context);
        else if (!value.IsNull)
            type.Format.Write(value, _value);
        BinaryPrimitives.WriteInt32BigEndian(_row.GetSpan(sizeof(int)), value.IsNull ? -1 : _value.WrittenCount);
        _row.Advance(sizeof(int));
        _row.Write(_value.WrittenSpan);
    }

    private void WriteText(SqlValue value, int index)
    {
        if (index > 0)
            _row.Write([options.Delimiter]);
        if (value.IsNull)
        {
            _row.Write(options.Null);
            return;
        }

        types[index].Format.WriteText(value, _value, context);
        ReadOnlySpan<byte> text = _value.WrittenSpan;

        // COPY FROM skips a byte order mark at the start of the data, so a first value that begins with one is escaped or quoted.
        bool looksLikeMark = _isFirst && index == 0 && text.StartsWith(Encoding.UTF8.Preamble);
        if (!options.IsCsv)
        {
            if (looksLikeMark)
                _row.Write(@"\"u8);
            WriteEscaped(text);
            return;
        }

        bool looksLikeEnd = types.Length == 1 && text.SequenceEqual(@"\."u8);
        if (forcesQuote[index] || looksLikeMark || looksLikeEnd || text.SequenceEqual(options.Null) || text.ContainsAny(_special))
            WriteQuoted(text);
        else
            _row.Write(text);
    }

    private void WriteEscaped(ReadOnlySpan<byte> text)
    {
        while (text.IndexOfAny(_special) is >= 0 and int at)
        {
            _row.Write(text[..at]);
            _row.Write([(byte)'\\', (char)text[at] is >= '\b' and <= '\r' ? "btnvfr"u8[text[at] - '\b'] : text[at]]);
            text = text[(at + 1)..];
        }

        _row.Write(text);
    }

    private void WriteQuoted(ReadOnlySpan<byte> text)
    {
        _row.Write([options.Quote]);
        while (text.IndexOfAny(options.Quote, options.Escape) is >= 0 and int at)
        {
            _row.Write(text[..at]);
            _row.Write([options.Escape, text[at]]);
            text = text[(at + 1)..];
        }

        _row.Write(text);
        _row.Write([options.Quote]);
    }
}
