using System.Buffers;
using System.Buffers.Binary;
using System.Globalization;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

/// <summary>The formats of <c>xid8</c>, an unsigned 64-bit transaction id.</summary>
/// <remarks>A value holds the id with its highest bit flipped, so that it is compared, stored and indexed like a bigint.</remarks>
internal sealed class Xid8Format() : OidFormat("xid8")
{
    public static SqlValue ToValue(ulong id) => SqlValue.From(unchecked((long)id) ^ long.MinValue);

    public static ulong ToId(SqlValue value) => unchecked((ulong)(value.Integer ^ long.MinValue));

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        ReadOnlySpan<char> digits = text.AsSpan().Trim();
        Int128 number;
        if (digits is ['0', 'x' or 'X', _, ..]
            ? !Int128.TryParse($"0{digits[2..]}", NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out number)
            : !Int128.TryParse(digits, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out number))
        {
            throw InvalidText("xid8", text);
        }

        return number >= -(Int128)ulong.MaxValue && number <= ulong.MaxValue ? ToValue(unchecked((ulong)number))
            : throw new SqlException(SqlState.NumberOutOfRange, $"value \"{text}\" is out of range for type xid8");
    }

    public override string Format(SqlValue value, EvaluationContext context) => ToId(value).ToString(CultureInfo.InvariantCulture);

    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        BinaryPrimitives.WriteUInt64BigEndian(output.GetSpan(sizeof(ulong)), ToId(value));
        output.Advance(sizeof(ulong));
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        CheckLength(bytes, sizeof(ulong));
        return ToValue(BinaryPrimitives.ReadUInt64BigEndian(bytes));
    }
}

/// <summary>The formats of <c>pg_snapshot</c> and <c>txid_snapshot</c>, such as <c>10:20:10,14</c>.</summary>
/// <remarks>A value holds the binary format: <code>| number of open ids 4 | xmin 8 | xmax 8 | each open id 8, ascending |</code></remarks>
internal sealed class SnapshotFormat : UnorderedFormat
{
    /// <summary>Creates a value from xmin, xmax and the open ids, or returns null if they do not form a snapshot.</summary>
    public static SqlValue? TryCreate(ulong[] ids)
    {
        if (ids is not [> 0 and ulong min, ulong max, .. ulong[] open] || max < min
            || open.Where((id, i) => id < (i == 0 ? min : open[i - 1]) || id >= max).Any())
        {
            return null;
        }

        ulong[] all = [min, max, .. open.Distinct()];
        byte[] bytes = new byte[sizeof(int) + (all.Length * sizeof(ulong))];
        BinaryPrimitives.WriteInt32BigEndian(bytes, all.Length - 2);
        for (int i = 0; i < all.Length; i++)
            BinaryPrimitives.WriteUInt64BigEndian(bytes.AsSpan(sizeof(int) + (i * sizeof(ulong))), all[i]);
        return SqlValue.From(bytes);
    }

    /// <summary>Returns xmin, xmax and the open ids.</summary>
    public static ulong[] IdsOf(ReadOnlySpan<byte> bytes)
    {
        ulong[] ids = new ulong[bytes.Length / sizeof(ulong)];
        for (int i = 0; i < ids.Length; i++)
            ids[i] = BinaryPrimitives.ReadUInt64BigEndian(bytes[(sizeof(int) + (i * sizeof(ulong)))..]);
        return ids;
    }

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        if (text.Split(':') is not [string min, string max, string open])
            throw Invalid();
        string[] parts = [min, max, .. open.Length == 0 ? [] : (open[^1] == ',' ? open[..^1] : open).Split(',')];
        return TryCreate(Array.ConvertAll(parts, part =>
            ulong.TryParse(part, NumberStyles.AllowLeadingWhite, CultureInfo.InvariantCulture, out ulong id) ? id : throw Invalid()))
            ?? throw Invalid();

        SqlException Invalid() => InvalidText("pg_snapshot", text);
    }

    public override string Format(SqlValue value, EvaluationContext context)
    {
        ulong[] ids = IdsOf(value.Bytes);
        return string.Create(CultureInfo.InvariantCulture, $"{ids[0]}:{ids[1]}:{string.Join(',', ids[2..])}");
    }

    public override void Write(SqlValue value, IBufferWriter<byte> output) => output.Write(value.Bytes);

    public override SqlValue Read(ReadOnlySpan<byte> bytes) =>
        (bytes.Length >= sizeof(int) && bytes.Length == sizeof(int) + ((BinaryPrimitives.ReadInt32BigEndian(bytes) + 2L) * sizeof(ulong))
            ? TryCreate(IdsOf(bytes)) : null) ?? throw InvalidBinary("invalid external pg_snapshot data");
}

/// <summary>The type <c>tid</c> of <c>ctid</c>. Rows have no physical address, so a value is a record of the row's primary key and its
/// <c>xmin</c>. It can be compared, but it has no external form.</summary>
internal sealed class TidFormat : TypeFormat
{
    private static readonly RecordFormat s_records = new();

    public static SqlException NoExternalForm() =>
        new(SqlState.FeatureNotSupported, "Reading, showing or storing a value of type tid is not supported")
        {
            Hint = "ctid can only be compared with another ctid. Use the primary key to identify a row outside the database.",
        };

    public override SqlValue Parse(string text, EvaluationContext context) => throw NoExternalForm();

    public override string Format(SqlValue value, EvaluationContext context) => throw NoExternalForm();

    public override void Write(SqlValue value, IBufferWriter<byte> output) => throw NoExternalForm();

    public override SqlValue Read(ReadOnlySpan<byte> bytes) => throw NoExternalForm();

    public override int Compare(SqlValue left, SqlValue right)
    {
        (IReadOnlyList<SqlType> first, IReadOnlyList<SqlType> second) = (left.Record.Types, right.Record.Types);
        int order = first.Count.CompareTo(second.Count);
        for (int i = 0; i < first.Count && order == 0; i++)
            order = first[i].Oid.CompareTo(second[i].Oid);
        return order != 0 ? order : s_records.Compare(left, right);
    }

    public override int Hash(SqlValue value) => s_records.Hash(value);
}
