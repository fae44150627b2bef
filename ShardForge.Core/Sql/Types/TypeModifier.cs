using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types.Embeddings;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Types;

/// <summary>
/// Encodes and applies type modifiers (typmod), such as lengths and precisions. The encoding is PostgreSQL's, because clients see it in the
/// wire protocol and the catalog.
/// </summary>
/// <remarks><code>
/// varchar(n), char(n)      n + 4
/// bit(n), varbit(n)        n
/// vector(n), halfvec(n)    n
/// numeric(p, s)            (p &lt;&lt; 16 | s) + 4, s with 11 bits and a sign
/// time(p), timestamp(p)    p
/// interval fields(p)       fields &lt;&lt; 16 | p, FFFF: all
/// none                     -1
/// </code></remarks>
internal static class TypeModifier
{
    public const int None = -1;

    public const int Header = 4;
    private const int LengthMax = 10_485_760;
    private const int PrecisionMax = 1000;
    private const int AllFields = 0x7FFF;
    private const int FullPrecision = 0xFFFF;

    /// <exception cref="SqlException">The type takes no modifier, or the modifier is out of range.</exception>
    public static int Encode(SqlType type, TypeReference reference)
    {
        SqlType element = type.Element ?? type;
        IReadOnlyList<int> numbers = reference.Modifiers;
        if (element == SqlTypes.Interval && reference.IntervalFields != IntervalFields.All)
            return ((int)reference.IntervalFields << 16) | (numbers.Count == 0 ? FullPrecision : CheckPrecision(element, numbers[0]));
        if (numbers.Count == 0)
            return None;
        if (element.Format is EmbeddingFormat vector && !element.IsDomain)
            return vector.EncodeModifier(numbers);
        if (element.Category == TypeCategory.BitString)
            return EncodeLength(element, numbers) - Header;
        if (element == SqlTypes.VarChar || element == SqlTypes.Char)
            return EncodeLength(element, numbers);
        if (element == SqlTypes.Numeric)
            return EncodeNumeric(numbers);
        if (numbers.Count == 1
            && (element == SqlTypes.Timestamp || element == SqlTypes.TimestampTz || element == SqlTypes.Time || element == SqlTypes.TimeTz))
            return CheckPrecision(element, numbers[0]);
        if (numbers.Count == 1 && element == SqlTypes.Interval)
            return (AllFields << 16) | CheckPrecision(element, numbers[0]);
        throw new SqlException(SqlState.SyntaxError, $"type modifier is not allowed for type \"{element.Name}\"", reference.Position);
    }

    private static int EncodeLength(SqlType type, IReadOnlyList<int> numbers)
    {
        string name = type == SqlTypes.VarChar ? "varchar" : type == SqlTypes.Char ? "char" : type.Name;
        if (numbers.Count != 1)
            throw new SqlException(SqlState.InvalidParameterValue, "invalid type modifier");
        return numbers[0] switch
        {
            < 1 => throw new SqlException(SqlState.InvalidParameterValue, $"length for type {name} must be at least 1"),
            > LengthMax => throw new SqlException(SqlState.InvalidParameterValue, $"length for type {name} cannot exceed {LengthMax}"),
            _ => numbers[0] + Header,
        };
    }

    private static int EncodeNumeric(IReadOnlyList<int> numbers)
    {
        int precision = numbers[0];
        int scale = numbers.Count > 1 ? numbers[1] : 0;
        if (numbers.Count > 2)
            throw new SqlException(SqlState.InvalidParameterValue, "invalid NUMERIC type modifier");
        if (precision is < 1 or > PrecisionMax)
            throw new SqlException(SqlState.InvalidParameterValue, $"NUMERIC precision {precision} must be between 1 and {PrecisionMax}");
        if (scale is < -PrecisionMax or > PrecisionMax)
            throw new SqlException(SqlState.InvalidParameterValue,
                $"NUMERIC scale {scale} must be between -{PrecisionMax} and {PrecisionMax}");
        return ((precision << 16) | (scale & 0x7FF)) + Header;
    }

    /// <summary>
    /// Validates a fractional seconds precision. A value above 6 is reduced to 6, as in PostgreSQL, which only warns about it.
    /// </summary>
    private static int CheckPrecision(SqlType type, int precision) => precision < 0
        ? throw new SqlException(SqlState.InvalidParameterValue,
            $"{type.Name.ToUpperInvariant()}({precision}) precision must not be negative")
        : Math.Min(precision, 6);

    /// <summary>Coerces a value to a type modifier by padding, truncating or rounding it.</summary>
    /// <remarks>
    /// An explicit cast (<paramref name="isExplicit"/>) truncates a string that is too long, whereas an assignment raises an error.
    /// </remarks>
    public static SqlValue Apply(SqlType type, SqlValue value, int modifier, bool isExplicit)
    {
        if (modifier < 0 || value.IsNull)
            return value;
        if (type.Element is { } element)
            return ApplyToElements(element, value.Array, modifier, isExplicit);
        if (type.Format is EmbeddingFormat)
            return EmbeddingFormat.Fit(value, modifier);
        if (type == SqlTypes.VarChar)
            return FitText(value, modifier - Header, isExplicit, pads: false);
        if (type == SqlTypes.Char)
            return FitText(value, modifier - Header, isExplicit, pads: true);
        if (type.Category == TypeCategory.BitString)
            return BitStrings.Fit(value.Text, modifier, isExplicit, isVarying: type == SqlTypes.VarBit);
        if (type == SqlTypes.Numeric)
            return SqlValue.From(FitNumeric(value.Numeric, modifier));
        if (type == SqlTypes.Interval)
            return SqlValue.From(IntervalMath.Fit(value.Interval, (IntervalFields)(modifier >> 16), modifier & FullPrecision));
        if (type == SqlTypes.TimeTz)
            return SqlValue.From(
                value.TimeWithZone with { Microseconds = Calendar.RoundSeconds(value.TimeWithZone.Microseconds, modifier) });
        if (type == SqlTypes.Time || type == SqlTypes.Timestamp || type == SqlTypes.TimestampTz)
            return SqlValue.From(Calendar.IsFinite(value.Integer) ? Calendar.RoundSeconds(value.Integer, modifier) : value.Integer);
        return value;
    }

    private static SqlValue ApplyToElements(SqlType element, SqlArray array, int modifier, bool isExplicit)
    {
        SqlValue[] fitted = new SqlValue[array.Elements.Length];
        for (int i = 0; i < fitted.Length; i++)
            fitted[i] = Apply(element, array.Elements[i], modifier, isExplicit);
        return SqlValue.From(array with { Elements = fitted });
    }

    private static SqlValue FitText(SqlValue value, int length, bool isExplicit, bool pads)
    {
        string text = value.Text;
        int count = Texts.CountCharacters(text);
        if (count <= length)
            return pads ? SqlValue.From(text + new string(' ', length - count)) : value;
        int end = Texts.IndexOfCharacter(text, length);
        // The SQL standard allows excess trailing spaces to be truncated without an error.
        if (!isExplicit && text.AsSpan(end).ContainsAnyExcept(' '))
            throw new SqlException(SqlState.StringTooLong,
                $"value too long for type {(pads ? "character" : "character varying")}({length})");
        return SqlValue.From(text[..end]);
    }

    private static SqlNumeric FitNumeric(SqlNumeric value, int modifier)
    {
        int precision = ((modifier - Header) >> 16) & 0xFFFF;
        int scale = ((((modifier - Header) & 0x7FF) ^ 0x400) - 0x400);
        if (value.IsNaN)
            return value;
        SqlNumeric rounded = value.Round(scale);
        if (rounded.IsFinite
            && rounded.Abs() < SqlNumeric.Create(SqlNumeric.PowerOfTen(Math.Max(precision - scale, 0)), Math.Max(scale - precision, 0)))
            return rounded;
        string limit = precision == scale ? "1" : $"10^{precision - scale}";
        throw new SqlException(SqlState.NumberOutOfRange, "numeric field overflow")
        {
            Detail = rounded.IsFinite
                ? $"A field with precision {precision}, scale {scale} must round to an absolute value less than {limit}."
                : $"A field with precision {precision}, scale {scale} cannot hold an infinite value.",
        };
    }

    /// <summary>Returns the name of a type that is not built in, with its schema if needed and its modifier: <c>vector(3)</c>.</summary>
    public static string FormatDefined(SqlType type, int modifier, EvaluationContext context) =>
        modifier < 0 || (type.Element ?? type) is not { Format: EmbeddingFormat, Parent: null } single ? type.NameIn(context)
            : $"{single.NameIn(context)}({modifier}){(type.IsArray ? "[]" : "")}";

    /// <summary>Returns the type's name with its modifier, as <c>format_type</c> does: <c>numeric(10,2)</c>.</summary>
    public static string Format(SqlType type, int modifier)
    {
        if (modifier < 0 || type.ElementDomain is not null)
            return type.DisplayName;
        if (type.Element is { } element)
            return Format(element, modifier) + "[]";
        if (type == SqlTypes.VarChar || type == SqlTypes.Char)
            return $"{type.DisplayName}({modifier - Header})";
        if (type.Category == TypeCategory.BitString || type is { Format: EmbeddingFormat, Parent: null })
            return $"{type.DisplayName.Trim('"')}({modifier})";
        if (type == SqlTypes.Numeric)
        {
            return string.Create(System.Globalization.CultureInfo.InvariantCulture,
                $"numeric({((modifier - Header) >> 16) & 0xFFFF},{(((modifier - Header) & 0x7FF) ^ 0x400) - 0x400})");
        }

        if (type == SqlTypes.Interval)
            return "interval" + IntervalMath.FormatModifier((IntervalFields)(modifier >> 16), modifier & FullPrecision);
        int space = type.DisplayName.IndexOf(' ', StringComparison.Ordinal);
        return space < 0 ? type.DisplayName : $"{type.DisplayName[..space]}({modifier}){type.DisplayName[space..]}";
    }
}
