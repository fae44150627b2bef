using System.Buffers.Binary;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Copying;

/// <summary>Reads the binary format of COPY.</summary>
/// <remarks><code>
/// data   | signature 11 | flags 4 | extension length 4 | extension | row ... | -1, 2 bytes |        big-endian
/// row    | field count 2 | length 4, -1 for NULL | bytes | length 4 | bytes | ...
/// </code></remarks>
internal sealed class BinaryRowParser(string tableName, Column[] columns, EvaluationContext context) : RowParser(tableName)
{
    private const int SignatureBytes = 11;

    private readonly ClientEncoding? _encoding = ClientValues.EncodingOf(context);
    private bool _hasBegun;
    private bool _hasEnded;

    /// <summary>The file header, with no flags set and an empty header extension.</summary>
    public static ReadOnlySpan<byte> Header => [0x50, 0x47, 0x43, 0x4F, 0x50, 0x59, 0x0A, 0xFF, 0x0D, 0x0A, 0, 0, 0, 0, 0, 0, 0, 0, 0];

    public override bool TryRead(CopyInput input, SqlValue[] row)
    {
        if (!_hasBegun && !TryReadHeader(input))
            return false;
        if (!_hasEnded && input.Bytes is [0xFF, 0xFF, ..])
        {
            _hasEnded = true;
            input.Consume(sizeof(short));
        }

        if (input.Bytes.IsEmpty)
            return false;
        if (_hasEnded)
            throw BadFormat("received copy data after EOF marker");
        if (!HasWholeRow(input.Bytes))
            return input.IsComplete ? throw BadFormat("unexpected EOF in COPY data") : false;
        input.Consume(sizeof(short));
        for (int i = 0; i < columns.Length; i++)
        {
            int length = BinaryPrimitives.ReadInt32BigEndian(input.Bytes);
            row[i] = length < 0 ? SqlValue.Null : Read(columns[i], input.Bytes.Slice(sizeof(int), length));
            input.Consume(sizeof(int) + Math.Max(length, 0));
        }

        LineOfRow = Line++;
        return true;
    }

    private bool TryReadHeader(CopyInput input)
    {
        ReadOnlySpan<byte> bytes = input.Bytes;
        if (bytes.Length < Header.Length && !input.IsComplete)
            return false;
        if (!bytes.StartsWith(Header[..SignatureBytes]))
            throw BadFormat("COPY file signature not recognized");
        if (bytes.Length < Header.Length)
            throw BadFormat("invalid COPY file header (missing length)");
        if (BinaryPrimitives.ReadUInt16BigEndian(bytes[SignatureBytes..]) != 0)
            throw BadFormat("unrecognized critical flags in COPY file header");
        long length = Header.Length + BinaryPrimitives.ReadUInt32BigEndian(bytes[(SignatureBytes + sizeof(int))..]);
        if (bytes.Length < length)
            return input.IsComplete ? throw BadFormat("invalid COPY file header (wrong length)") : false;
        input.Consume((int)length);
        return _hasBegun = true;
    }

    private bool HasWholeRow(ReadOnlySpan<byte> bytes)
    {
        if (!BinaryPrimitives.TryReadInt16BigEndian(bytes, out short count))
            return false;
        if (count != columns.Length)
            throw BadFormat($"row field count is {count}, expected {columns.Length}");
        bytes = bytes[sizeof(short)..];
        for (int i = 0; i < count; i++)
        {
            if (!BinaryPrimitives.TryReadInt32BigEndian(bytes, out int length))
                return false;
            if (length is < -1 or > CopyInput.RowBytesMax)
                throw length < 0 ? BadFormat("invalid field size") : CopyInput.RowTooLong();
            if (length > bytes.Length - sizeof(int))
                return false;
            bytes = bytes[(sizeof(int) + Math.Max(length, 0))..];
        }

        return true;
    }

    private SqlValue Read(Column column, ReadOnlySpan<byte> bytes)
    {
        try
        {
            SqlValue value = ClientValues.Read(_encoding, column.Type, bytes, context);
            return TypeModifier.Apply(column.Type, value, column.Modifier, isExplicit: false);
        }
        catch (SqlException error)
        {
            error.Where = $"{Describe(Line)}, column {column.Name}";
            throw;
        }
    }
}
