using System.Buffers;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

/// <summary>
/// The formats of anonymous records, such as <c>(1,"a b",)</c>. A NULL field is written as nothing, and an empty string as a pair of
/// quotes.
/// </summary>
internal class RecordFormat : TypeFormat
{
    public override SqlValue Parse(string text, EvaluationContext context) =>
        throw new SqlException(SqlState.FeatureNotSupported, "input of anonymous composite types is not implemented");

    public override string Format(SqlValue value, EvaluationContext context)
    {
        SqlRecord record = value.Record;
        StringBuilder text = new("(");
        for (int i = 0; i < record.Values.Length; i++)
        {
            if (i > 0)
                text.Append(',');
            if (!record.Values[i].IsNull)
                AppendQuoted(text, record.Types[i].Format.Format(record.Values[i], context));
            Texts.CheckGrowth(text);
        }

        return text.Append(')').ToString();
    }

    private static void AppendQuoted(StringBuilder text, string field)
    {
        if (field.Length > 0 && !field.AsSpan().ContainsAny(Texts.RecordSpecialChars))
        {
            text.Append(field);
            return;
        }

        text.Append('"');
        Texts.CheckSize((long)field.Length + field.AsSpan().CountAny('"', '\\'));
        text.Append(field.Replace("\"", "\"\"", StringComparison.Ordinal).Replace("\\", "\\\\", StringComparison.Ordinal));
        text.Append('"');
    }

    /// <summary><code>fields 4 | oid 4, length 4 (-1: NULL), bytes, for each</code></summary>
    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        SqlRecord record = value.Record;
        ArrayFormat.WriteInt32(output, record.Values.Length);
        for (int i = 0; i < record.Values.Length; i++)
        {
            ArrayFormat.WriteInt32(output, (int)record.Types[i].Oid);
            ArrayFormat.WriteWithLength(output, record.Types[i], record.Values[i]);
        }
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes) =>
        throw new SqlException(SqlState.FeatureNotSupported, "input of anonymous composite types is not implemented");

    public override int Compare(SqlValue left, SqlValue right)
    {
        SqlRecord first = left.Record;
        SqlRecord second = right.Record;
        int order = CompareAll(first.Values, second.Values, i => TypeAt(first, second, i));
        return order != 0 || first.Values.Length == second.Values.Length ? order : throw DifferentWidths();
    }

    /// <summary>Implements <c>*=</c>, for which 1.0 differs from 1.00. Triggers use it for rows with types that lack equality.</summary>
    public static bool HaveSameImage(SqlRecord first, SqlRecord second) =>
        first.Values.Zip(second.Values).Index().All(each => TypeAt(first, second, each.Index).Base.Format
            .AreIdentical(each.Item.First, each.Item.Second))
        && (first.Values.Length == second.Values.Length ? true : throw DifferentWidths());

    private static SqlType TypeAt(SqlRecord first, SqlRecord second, int i) =>
        first.Types[i] == second.Types[i] || (first.Types[i].IsRow && second.Types[i].IsRow) ? first.Types[i]
        : throw new SqlException(SqlState.DatatypeMismatch,
            $"cannot compare dissimilar column types {first.Types[i]} and {second.Types[i]} at record column {i + 1}");

    private static SqlException DifferentWidths() =>
        new(SqlState.DatatypeMismatch, "cannot compare record types with different numbers of columns");

    /// <summary>Compares two lists up to their first difference. NULL equals NULL and is greater than any value.</summary>
    public static int CompareAll(SqlValue[] left, SqlValue[] right, Func<int, SqlType> typeOf)
    {
        for (int i = 0; i < left.Length && i < right.Length; i++)
        {
            int order = left[i].IsNull || right[i].IsNull
                ? left[i].IsNull.CompareTo(right[i].IsNull)
                : typeOf(i).Format.Compare(left[i], right[i]);
            if (order != 0)
                return order;
        }

        return 0;
    }

    public override int Hash(SqlValue value)
    {
        HashCode hash = default;
        SqlRecord record = value.Record;
        for (int i = 0; i < record.Values.Length; i++)
            hash.Add(record.Values[i].IsNull ? 0 : record.Types[i].Format.Hash(record.Values[i]));
        return hash.ToHashCode();
    }
}
