using System.Buffers;
using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Ranges;

namespace ShardForge.Sql.Types.Formats;

/// <summary>The formats of ranges, such as <c>[1,5)</c>, <c>(,"b c"]</c> and <c>empty</c>.</summary>
internal sealed class RangeFormat(SqlType element) : TypeFormat
{
    [Flags]
    private enum Flags : byte
    {
        None = 0,
        Empty = 1,
        LowerInclusive = 2,
        UpperInclusive = 4,
        NoLower = 8,
        NoUpper = 16,
    }

    private static readonly SearchValues<char> s_quoted = SearchValues.Create("\"\\()[], \t\n\r\f\v");

    private readonly SqlType _element = element;

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        string trimmed = text.Trim();
        if (trimmed.Equals("empty", StringComparison.OrdinalIgnoreCase))
            return SqlValue.From(SqlRange.Empty);
        if (trimmed.Length < 3 || trimmed[0] is not ('[' or '('))
            throw Malformed(text, "Missing left parenthesis or bracket.");
        int at = 1;
        string? lower = ReadBound(text, trimmed, ref at);
        if (at >= trimmed.Length || trimmed[at++] != ',')
            throw Malformed(text, "Missing comma after lower bound.");
        string? upper = ReadBound(text, trimmed, ref at);
        if (at != trimmed.Length - 1 || trimmed[at] is not (']' or ')'))
            throw Malformed(text, at < trimmed.Length - 1 ? "Junk after right parenthesis or bracket." : "Unexpected end of input.");
        return SqlValue.From(SqlRange.Create(_element,
            new RangeBound(lower is null ? SqlValue.Null : _element.Format.Parse(lower, context), trimmed[0] == '[', IsLower: true),
            new RangeBound(upper is null ? SqlValue.Null : _element.Format.Parse(upper, context), trimmed[at] == ']', IsLower: false)));
    }

    private static SqlException Malformed(string text, string detail) =>
        new(SqlState.InvalidText, $"malformed range literal: \"{text}\"") { Detail = detail };

    /// <summary>Reads a bound's text, or returns null if the bound is omitted.</summary>
    private static string? ReadBound(string whole, string text, ref int at)
    {
        StringBuilder bound = new();
        bool isQuoted = false;
        bool wasQuoted = false;
        for (; at < text.Length && (isQuoted || text[at] is not (',' or ')' or ']' or '(' or '[')); at++)
        {
            if (text[at] == '"')
            {
                if (isQuoted && at + 1 < text.Length && text[at + 1] == '"')
                    bound.Append(text[at++]);
                else
                    isQuoted = !isQuoted;
                wasQuoted = true;
            }
            else
            {
                at += text[at] == '\\' ? 1 : 0;
                bound.Append(at < text.Length ? text[at] : throw Malformed(whole, "Unexpected end of input."));
            }
        }

        return bound.Length == 0 && !wasQuoted ? null : bound.ToString();
    }

    public override string Format(SqlValue value, EvaluationContext context)
    {
        SqlRange range = value.Range;
        if (range.IsEmpty)
            return "empty";
        StringBuilder text = new(range.Lower.IsInclusive ? "[" : "(");
        AppendBound(text, range.Lower.Value, context);
        AppendBound(text.Append(','), range.Upper.Value, context);
        return text.Append(range.Upper.IsInclusive ? ']' : ')').ToString();
    }

    private void AppendBound(StringBuilder text, SqlValue value, EvaluationContext context)
    {
        if (value.IsNull)
            return;
        string bound = _element.Format.Format(value, context);
        bool needsQuotes = bound.Length == 0 || bound.AsSpan().ContainsAny(s_quoted);
        text.Append(needsQuotes
            ? $"\"{bound.Replace("\\", "\\\\", StringComparison.Ordinal).Replace("\"", "\"\"", StringComparison.Ordinal)}\"" : bound);
    }

    /// <summary><code>flags 1 | length 4, bytes, for each finite bound</code></summary>
    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        SqlRange range = value.Range;
        Flags flags = range.IsEmpty ? Flags.Empty : (range.Lower.IsInclusive ? Flags.LowerInclusive : Flags.None)
            | (range.Upper.IsInclusive ? Flags.UpperInclusive : Flags.None) | (range.Lower.Value.IsNull ? Flags.NoLower : Flags.None)
            | (range.Upper.Value.IsNull ? Flags.NoUpper : Flags.None);
        output.Write([(byte)flags]);
        foreach (SqlValue bound in new[] { range.Lower.Value, range.Upper.Value })
        {
            if (!bound.IsNull)
                ArrayFormat.WriteWithLength(output, _element, bound);
        }
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        if (bytes.IsEmpty)
            throw InvalidBinary("flags are missing");
        Flags flags = (Flags)bytes[0];
        if (flags.HasFlag(Flags.Empty))
            return SqlValue.From(SqlRange.Empty);
        bytes = bytes[1..];
        SqlValue lower = flags.HasFlag(Flags.NoLower) ? SqlValue.Null : ArrayFormat.ReadWithLength(ref bytes, _element);
        SqlValue upper = flags.HasFlag(Flags.NoUpper) ? SqlValue.Null : ArrayFormat.ReadWithLength(ref bytes, _element);
        return SqlValue.From(SqlRange.Create(_element, new RangeBound(lower, flags.HasFlag(Flags.LowerInclusive), IsLower: true),
            new RangeBound(upper, flags.HasFlag(Flags.UpperInclusive), IsLower: false)));
    }

    public override int Compare(SqlValue left, SqlValue right) => left.Range.CompareTo(right.Range, _element);

    public override int Hash(SqlValue value)
    {
        SqlRange range = value.Range;
        return HashCode.Combine(range.IsEmpty, range.Lower.IsInclusive, range.Upper.IsInclusive,
            range.Lower.Value.IsNull ? 0 : _element.Format.Hash(range.Lower.Value),
            range.Upper.Value.IsNull ? 0 : _element.Format.Hash(range.Upper.Value));
    }
}
