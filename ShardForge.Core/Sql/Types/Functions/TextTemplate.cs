using System.Globalization;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Functions;

/// <summary>Implements the <c>format</c> function, as in <c>format('%s, %2$I = %-10L', …)</c>.</summary>
internal static class TextTemplate
{
    private const int PaddingStep = 1 << 16;

    public static string Fill(IReadOnlyList<SqlType> types, ReadOnlySpan<SqlValue> arguments, EvaluationContext context)
    {
        string template = arguments[0].Text;
        StringBuilder result = new(template.Length);
        int next = 1;
        for (int at = 0; at < template.Length; at++)
        {
            Texts.CheckGrowth(result);
            if (template[at] != '%')
            {
                result.Append(template[at]);
                continue;
            }

            if (++at == template.Length)
                throw Unterminated();
            if (template[at] == '%')
            {
                result.Append('%');
                continue;
            }

            int? position = ReadPosition(template, ref at);
            bool isLeft = at < template.Length && template[at] == '-';
            if (isLeft)
                at++;
            int width = ReadWidth(template, ref at, arguments, ref next);
            int index = position ?? next;
            if (at >= template.Length)
                throw Unterminated();
            if (index >= arguments.Length)
                throw new SqlException(SqlState.InvalidParameterValue, "too few arguments for format()");
            string value = Convert(template[at], types[index], arguments[index], context);
            if (width == int.MinValue)
                throw new SqlException(SqlState.NumberOutOfRange, "number is out of range");
            Texts.CheckSize(Math.Abs(width));
            isLeft |= width < 0;
            result.Append(isLeft ? value : "");
            for (int missing = width == 0 ? 0 : Math.Abs(width) - Texts.CountCharacters(value); missing > 0; missing -= PaddingStep)
                Texts.CheckGrowth(result.Append(' ', Math.Min(missing, PaddingStep)));
            result.Append(isLeft ? "" : value);
            next = index + 1;
        }

        return result.ToString();
    }

    /// <summary>Reads an optional argument position such as <c>2$</c>.</summary>
    private static int? ReadPosition(string template, ref int at)
    {
        int end = at;
        while (end < template.Length && char.IsAsciiDigit(template[end]))
            end++;
        if (end == at || end == template.Length || template[end] != '$')
            return null;
        int position = ParseNumber(template.AsSpan(at, end - at));
        at = end + 1;
        return position > 0
            ? position
            : throw new SqlException(SqlState.InvalidParameterValue, "format specifies argument 0, but arguments are numbered from 1");
    }

    /// <summary>Reads an optional width: digits, or a star that takes the width from an argument.</summary>
    private static int ReadWidth(string template, ref int at, ReadOnlySpan<SqlValue> arguments, ref int index)
    {
        if (at < template.Length && template[at] == '*')
        {
            at++;
            index = ReadPosition(template, ref at) ?? index;
            if (index >= arguments.Length)
                throw new SqlException(SqlState.InvalidParameterValue, "too few arguments for format()");
            return arguments[index++] is { IsNull: false } width ? (int)width.Integer : 0;
        }

        int start = at;
        while (at < template.Length && char.IsAsciiDigit(template[at]))
            at++;
        return start == at ? 0 : ParseNumber(template.AsSpan(start, at - start));
    }

    private static string Convert(char conversion, SqlType type, SqlValue value, EvaluationContext context)
    {
        string? text = value.IsNull ? null : type.Format.Format(value, context);
        return conversion switch
        {
            's' => text ?? "",
            'I' =>
                text is null
                    ? throw new SqlException(SqlState.NullNotAllowed, "null values cannot be formatted as an SQL identifier")
                    : Identifiers.Quote(text),
            'L' => text is null ? "NULL" : QuoteLiteral(text),
            _ => throw new SqlException(SqlState.InvalidParameterValue, $"unrecognized format() type specifier \"{conversion}\"")
            {
                Hint = "For a single \"%\" use \"%%\".",
            },
        };
    }

    public static string QuoteLiteral(string text)
    {
        string quoted = $"'{text.Replace("'", "''", StringComparison.Ordinal)}'";
        return text.Contains('\\', StringComparison.Ordinal) ? $"E{quoted.Replace("\\", "\\\\", StringComparison.Ordinal)}" : quoted;
    }

    private static SqlException Unterminated() => new(SqlState.InvalidParameterValue, "unterminated format() type specifier")
    {
        Hint = "For a single \"%\" use \"%%\".",
    };

    private static int ParseNumber(ReadOnlySpan<char> digits) => int.TryParse(digits, CultureInfo.InvariantCulture, out int number) ? number
        : throw new SqlException(SqlState.NumberOutOfRange, "number is out of range");
}
