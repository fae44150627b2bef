using System.Data;
using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Numerics;
using System.Text.Json;
using ShardForge.Sql.Session;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Embeddings;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Times;
using Calendar = ShardForge.Sql.Types.Times.Calendar;

namespace ShardForge.Sql;

/// <summary>Maps .NET values to SQL values for parameters, and back for results.</summary>
/// <remarks><code>
/// boolean, smallint, integer, bigint   bool, short, int, long       real, double precision   float, double      numeric   decimal
/// text, varchar, char, json, jsonb     string                       bytea, uuid              byte[], Guid       date      DateOnly
/// timestamp, timestamptz               DateTime, of kind UTC with a zone, and Unspecified without               time      TimeOnly
/// interval                             TimeSpan                     arrays                   arrays of these
/// </code></remarks>
internal static class ClrValues
{
    private static readonly long s_epochTicks = new DateTime(2000, 1, 1).Ticks;
    private static readonly DateOnly s_epoch = new(2000, 1, 1);

    // Native AOT cannot create an array type of a value type at run time, so each one that a result can have is named here.
    private static readonly Dictionary<Type, (Type Plain, Type Nullable)> s_valueArrays = new(
    [
        ArraysOf<bool>(), ArraysOf<short>(), ArraysOf<int>(), ArraysOf<long>(), ArraysOf<uint>(), ArraysOf<float>(), ArraysOf<double>(),
        ArraysOf<decimal>(), ArraysOf<Guid>(), ArraysOf<DateOnly>(), ArraysOf<TimeOnly>(), ArraysOf<DateTime>(), ArraysOf<TimeSpan>(),
        ArraysOf<ulong>(), ArraysOf<ReadOnlyMemory<float>>(),
    ]);

    // ---- from .NET

    /// <summary>
    /// Converts a parameter. A string gets the type <c>unknown</c>, so that its SQL type is inferred from where it is used.
    /// </summary>
    /// <exception cref="NotSupportedException">The .NET type has no mapping to a SQL type.</exception>
    public static StatementParameter ToParameter(object? value, DbType? given) => (value, given) switch
    {
        // Most keys are integers. Handling them here avoids the large stack frame of Convert.
        (long number, null or DbType.Int64) => new(SqlTypes.Int8, SqlValue.From(number)),
        (int number, null or DbType.Int32) => new(SqlTypes.Int4, SqlValue.From((long)number)),
        _ => ToAnyParameter(value, given),
    };

    private static StatementParameter ToAnyParameter(object? value, DbType? given)
    {
        SqlType? type = given is { } dbType ? TypeOf(dbType) : null;
        if (value is null or DBNull)
            return new StatementParameter(type ?? SqlTypes.Unknown, SqlValue.Null);
        StatementParameter parameter = Convert(value);
        if (type is null || type == parameter.Type)
            return parameter;
        SqlValue text = parameter.Type == SqlTypes.Unknown
            ? parameter.Value : SqlValue.From(parameter.Type.Format.Format(parameter.Value, EvaluationContext.Default));
        return new StatementParameter(type, type.Format.Parse(text.Text, EvaluationContext.Default));
    }

    private static SqlType? TypeOf(DbType type) => type switch
    {
        DbType.Boolean => SqlTypes.Boolean,
        DbType.Int16 or DbType.Byte or DbType.SByte => SqlTypes.Int2,
        DbType.Int32 or DbType.UInt16 => SqlTypes.Int4,
        DbType.Int64 or DbType.UInt32 => SqlTypes.Int8,
        DbType.Decimal or DbType.Currency or DbType.VarNumeric or DbType.UInt64 => SqlTypes.Numeric,
        DbType.Single => SqlTypes.Float4,
        DbType.Double => SqlTypes.Float8,
        DbType.Guid => SqlTypes.Uuid,
        DbType.Binary => SqlTypes.Bytea,
        DbType.Date => SqlTypes.Date,
        DbType.Time => SqlTypes.Time,
        DbType.DateTime or DbType.DateTimeOffset => SqlTypes.TimestampTz,
        DbType.DateTime2 => SqlTypes.Timestamp,
        DbType.String or DbType.AnsiString or DbType.StringFixedLength or DbType.AnsiStringFixedLength => SqlTypes.Text,
        _ => null,
    };

    private static StatementParameter Convert(object value) => value switch
    {
        string text => new(SqlTypes.Unknown, SqlValue.From(RequireValidUnicode(text))),
        int number => new(SqlTypes.Int4, SqlValue.From((long)number)),
        long number => new(SqlTypes.Int8, SqlValue.From(number)),
        bool flag => new(SqlTypes.Boolean, SqlValue.From(flag)),
        Guid uuid => new(SqlTypes.Uuid, SqlValue.From(uuid)),
        short or byte or sbyte => new(SqlTypes.Int2, SqlValue.From(System.Convert.ToInt64(value, CultureInfo.InvariantCulture))),
        ushort number => new(SqlTypes.Int4, SqlValue.From((long)number)),
        uint number => new(SqlTypes.Int8, SqlValue.From((long)number)),
        ulong number => new(SqlTypes.Numeric, SqlValue.From(SqlNumeric.Create(number, 0))),
        decimal number => new(SqlTypes.Numeric, SqlValue.From(ToNumeric(number))),
        BigInteger number => new(SqlTypes.Numeric, SqlValue.From(SqlNumeric.Create(number, 0))),
        double number => new(SqlTypes.Float8, SqlValue.From(number)),
        float number => new(SqlTypes.Float4, SqlValue.From((double)number)),
        char character => new(SqlTypes.Unknown, SqlValue.From(RequireValidUnicode(character.ToString()))),
        byte[] bytes => new(SqlTypes.Bytea, SqlValue.From(bytes)),
        DateOnly date => new(SqlTypes.Date, SqlValue.From((long)(date.DayNumber - s_epoch.DayNumber))),
        TimeOnly time => new(SqlTypes.Time, SqlValue.From(time.Ticks / TimeSpan.TicksPerMicrosecond)),
        DateTime { Kind: DateTimeKind.Unspecified } time => new(SqlTypes.Timestamp, FromTicks(time.Ticks)),
        DateTime time => new(SqlTypes.TimestampTz, FromTicks(time.ToUniversalTime().Ticks)),
        DateTimeOffset time => new(SqlTypes.TimestampTz, FromTicks(time.UtcTicks)),
        TimeSpan span => new(SqlTypes.Interval, SqlValue.From(ToInterval(span))),
        JsonDocument json => new(SqlTypes.Unknown, SqlValue.From(json.RootElement.GetRawText())),
        JsonElement json => new(SqlTypes.Unknown, SqlValue.From(json.GetRawText())),
        ReadOnlyMemory<byte> bytes => Convert(bytes.ToArray()),
        ArraySegment<byte> bytes => Convert(bytes.ToArray()),
        ReadOnlyMemory<float> numbers => new(VectorExtension.Vector, VectorExtension.ToVector(numbers.Span)),
        Memory<float> numbers => Convert((ReadOnlyMemory<float>)numbers),
        Enum member => Convert(System.Convert.ChangeType(member, Enum.GetUnderlyingType(member.GetType()), CultureInfo.InvariantCulture)),
        System.Collections.IEnumerable list => ConvertList(StackGuard.Descend(list)),
        _ => throw new NotSupportedException($"A parameter of .NET type {value.GetType()} has no mapping to a SQL type."),
    };

    /// <summary>
    /// Rejects text that PostgreSQL cannot store: a NUL character, or an unpaired surrogate, which has no UTF-8 encoding and would make
    /// different strings equal once stored.
    /// </summary>
    /// <exception cref="SqlException">22021: the text contains such a character.</exception>
    public static string RequireValidUnicode(string text)
    {
        if (text.Contains('\0', StringComparison.Ordinal))
            throw new SqlException(SqlState.CharacterNotInRepertoire, "invalid byte sequence for encoding \"UTF8\": 0x00");
        for (int at = text.AsSpan().IndexOfAnyInRange('\uD800', '\uDFFF'); at >= 0 && at < text.Length; at++)
        {
            if (char.IsSurrogate(text[at]) && !char.IsSurrogatePair(text, at++))
                throw new SqlException(SqlState.CharacterNotInRepertoire,
                    $"invalid Unicode surrogate pair: the text is cut inside a character at index {at - 1}");
        }

        return text;
    }

    private static SqlInterval ToInterval(TimeSpan span) =>
        new((span.Ticks - (span.Days * TimeSpan.TicksPerDay)) / TimeSpan.TicksPerMicrosecond, span.Days, Months: 0);

    private static SqlValue FromTicks(long ticks) =>
        SqlValue.From(Calendar.FloorDivide(ticks - s_epochTicks, TimeSpan.TicksPerMicrosecond));

    private static SqlNumeric ToNumeric(decimal number)
    {
        Span<int> bits = stackalloc int[4];
        decimal.GetBits(number, bits);
        BigInteger digits = ((BigInteger)(uint)bits[2] << 64) | ((BigInteger)(uint)bits[1] << 32) | (uint)bits[0];
        return SqlNumeric.Create(bits[3] < 0 ? -digits : digits, (bits[3] >> 16) & 0xFF);
    }

    private static StatementParameter ConvertList(System.Collections.IEnumerable list)
    {
        List<StatementParameter> elements = [];
        foreach (object? element in list)
            elements.Add(ToParameter(element, given: null));
        SqlType? type = elements.Find(static element => element.Type != SqlTypes.Unknown).Type ?? TypeOfElements(list.GetType());
        SqlType given = type == SqlTypes.Text ? SqlTypes.Unknown : type;
        if (type.IsArray || elements.Exists(element => !element.Value.IsNull && element.Type != given))
            throw new NotSupportedException("The elements of an array parameter must all have the same type, and cannot be arrays.");
        SqlArray array = SqlArray.Of(type, [.. elements.Select(element => element.ConvertTo(type, EvaluationContext.Default))]);
        if (list is Array { Rank: > 1, Length: > 0 } grid)
        {
            array = array with
            {
                Lengths = [.. Enumerable.Range(0, grid.Rank).Select(grid.GetLength)],
                LowerBounds = [.. Enumerable.Repeat(1, grid.Rank)],
            };
        }

        return new StatementParameter(type.Array, SqlValue.From(array));
    }

    /// <summary>Infers the SQL element type from the list's .NET type, for a list that has no elements except strings and nulls.</summary>
    [UnconditionalSuppressMessage("Trimming", "IL2062", Justification = "The default of a value type needs no constructor.")]
    [UnconditionalSuppressMessage("Trimming", "IL2072", Justification = "The default of a value type needs no constructor.")]
    private static SqlType TypeOfElements(Type list)
    {
        Type? element = list.IsArray ? list.GetElementType() : list.IsGenericType ? list.GetGenericArguments()[0] : null;
        element = element is null ? null : Nullable.GetUnderlyingType(element) ?? element;
        if (element is null || !element.IsValueType)
            return SqlTypes.Text;
        return element == typeof(ReadOnlyMemory<float>) ? VectorExtension.Vector : Convert(Activator.CreateInstance(element)!).Type;
    }

    // ---- to .NET

    public static Type TypeOf(SqlType type)
    {
        if (type.Element is { } element)
            return ArrayTypeOf(TypeOf(element), hasNulls: false);
        return type.Format switch
        {
            BooleanFormat => typeof(bool),
            IntegerFormat => type.Length switch { 2 => typeof(short), 4 => typeof(int), _ => typeof(long) },
            Xid8Format => typeof(ulong),
            OidFormat => typeof(uint),
            MoneyFormat => typeof(decimal),
            FloatFormat => type == SqlTypes.Float4 ? typeof(float) : typeof(double),
            NumericFormat => typeof(decimal),
            ByteaFormat => typeof(byte[]),
            UuidFormat => typeof(Guid),
            DateFormat => typeof(DateOnly),
            IntervalFormat => typeof(TimeSpan),
            RecordFormat => typeof(object[]),
            EmbeddingFormat => typeof(ReadOnlyMemory<float>),
            _ when type == SqlTypes.Time => typeof(TimeOnly),
            _ when type == SqlTypes.Timestamp || type == SqlTypes.TimestampTz => typeof(DateTime),
            _ => typeof(string),
        };
    }

    /// <exception cref="OverflowException">The value is out of the .NET type's range. It can still be read as a string.</exception>
    public static object FromSql(SqlType type, SqlValue value, EvaluationContext context)
    {
        if (value.IsNull)
            return DBNull.Value;
        if (type.Element is { } element)
            return ToArray(element, value.Array, context);
        return type.Format switch
        {
            IntegerFormat => type.Length switch { 2 => (object)(short)value.Integer, 4 => (int)value.Integer, _ => value.Integer },
            BooleanFormat => value.Boolean,
            TextFormat and not XmlFormat => value.Text,
            Xid8Format => Xid8Format.ToId(value),
            OidFormat => (uint)value.Integer,
            MoneyFormat => MoneyFormat.ToDecimal(value),
            FloatFormat => type == SqlTypes.Float4 ? (object)(float)value.Float : value.Float,
            NumericFormat => ToDecimal(value.Numeric),
            ByteaFormat => value.Bytes,
            UuidFormat => value.Uuid,
            DateFormat => ToDate(value.Integer),
            IntervalFormat => ToSpan(value.Interval),
            RecordFormat => ToObjects(value.Record, context),
            EmbeddingFormat => new ReadOnlyMemory<float>(EmbeddingFormat.NumbersOf(value).ToArray()),
            _ when type == SqlTypes.Time => new TimeOnly(Math.Min(value.Integer * TimeSpan.TicksPerMicrosecond, TimeOnly.MaxValue.Ticks)),
            _ when type == SqlTypes.Timestamp => ToTime(value.Integer, DateTimeKind.Unspecified),
            _ when type == SqlTypes.TimestampTz => ToTime(value.Integer, DateTimeKind.Utc),
            _ => type.Format.Format(value, context),
        };
    }

    private static KeyValuePair<Type, (Type, Type)> ArraysOf<T>()
        where T : struct => new(typeof(T), (typeof(T[]), typeof(T?[])));

    [UnconditionalSuppressMessage("AOT", "IL3050", Justification = "Arrays of reference types share their code.")]
    private static Type ArrayTypeOf(Type element, bool hasNulls) =>
        !element.IsValueType ? element.MakeArrayType() : hasNulls ? s_valueArrays[element].Nullable : s_valueArrays[element].Plain;

    [UnconditionalSuppressMessage("AOT", "IL3050", Justification = "The one-dimensional type exists, and other ranks need no code.")]
    private static Array ToArray(SqlType element, SqlArray array, EvaluationContext context)
    {
        Type type = ArrayTypeOf(TypeOf(element), Array.Exists(array.Elements, static each => each.IsNull)).GetElementType()!;
        Array result = Array.CreateInstance(type, array.Lengths.Length == 0 ? [0] : array.Lengths);
        int[] at = new int[result.Rank];
        foreach (SqlValue each in array.Elements)
        {
            result.SetValue(each.IsNull ? null : FromSql(element, each, context), at);
            for (int dimension = at.Length - 1; dimension >= 0 && ++at[dimension] == array.Lengths[dimension] && dimension > 0; dimension--)
                at[dimension] = 0;
        }

        return result;
    }

    private static object[] ToObjects(SqlRecord record, EvaluationContext context) =>
        [.. record.Values.Select((value, i) => FromSql(record.Types[i], value, context))];

    private static decimal ToDecimal(SqlNumeric value)
    {
        const int PlacesMax = 28;
        if (!value.IsFinite)
            throw new OverflowException($"{value} cannot be represented as a decimal. Read it with GetString.");
        BigInteger digits = value.Digits;
        int places = value.DecimalPlaces;
        while (places > PlacesMax && digits % 10 == 0)
            (digits, places) = (digits / 10, places - 1);
        BigInteger magnitude = BigInteger.Abs(digits);
        if (places > PlacesMax || magnitude.GetBitLength() > 96)
            throw new OverflowException("The number has more digits than a decimal can hold. Read it with GetString.");
        return new decimal(
            unchecked((int)(uint)(magnitude & uint.MaxValue)), unchecked((int)(uint)((magnitude >> 32) & uint.MaxValue)),
                unchecked((int)(uint)(magnitude >> 64)),
            digits.Sign < 0, (byte)places);
    }

    private static DateOnly ToDate(long days) => days switch
    {
        Calendar.DateInfinity => DateOnly.MaxValue,
        Calendar.DateNegativeInfinity => DateOnly.MinValue,
        _ when days + s_epoch.DayNumber < 0 || days + s_epoch.DayNumber > DateOnly.MaxValue.DayNumber => throw BeyondYears(),
        _ => DateOnly.FromDayNumber((int)days + s_epoch.DayNumber),
    };

    private static DateTime ToTime(long microseconds, DateTimeKind kind)
    {
        if (!Calendar.IsFinite(microseconds))
            return DateTime.SpecifyKind(microseconds > 0 ? DateTime.MaxValue : DateTime.MinValue, kind);
        Int128 ticks = ((Int128)microseconds * TimeSpan.TicksPerMicrosecond) + s_epochTicks;
        return ticks >= 0 && ticks <= DateTime.MaxValue.Ticks ? new DateTime((long)ticks, kind) : throw BeyondYears();
    }

    private static OverflowException BeyondYears() => new("The date is outside the years 1 to 9999. Read it with GetString.");

    private static TimeSpan ToSpan(SqlInterval interval) => interval.Months == 0
        ? new TimeSpan(checked((interval.Days * TimeSpan.TicksPerDay) + (interval.Microseconds * TimeSpan.TicksPerMicrosecond)))
        : throw new InvalidCastException(
            "An interval with months cannot be read as a TimeSpan, because months differ in length. Read it with GetString.");
}
