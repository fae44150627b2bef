using System.Numerics;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Types.Overloads;

/// <summary>The built-in casts, as listed in <c>pg_cast</c>. I/O conversions through text are not included.</summary>
internal static class Casts
{
    private const CastContext Implicit = CastContext.Implicit;
    private const CastContext Assignment = CastContext.Assignment;
    private const CastContext Explicit = CastContext.Explicit;

    public static IEnumerable<SqlCast> All() =>
        [.. Numbers(), .. TextTypes(), .. Objects(), .. Times(), .. JsonTypes(), .. Bits(), .. NetworkFunctions.Casts(),
            .. MoneyFunctions.Casts(), .. MultirangeFunctions.Casts(), .. XmlFunctions.Casts(),
            Cast(SqlTypes.Xid8, SqlTypes.Xid, Explicit, static _ => throw SqlException.NotSupported("The cast from xid8 to xid")),
            .. MacAddress8Functions.Casts()];

    private static SqlCast Cast(SqlType source, SqlType target, CastContext context, Func<SqlValue, SqlValue>? convert) =>
        new(source, target, context, convert is null ? null : (arguments, _) => convert(arguments[0]));

    // ---- numbers

    private static IEnumerable<SqlCast> Numbers()
    {
        SqlType[] integers = [SqlTypes.Int2, SqlTypes.Int4, SqlTypes.Int8];
        foreach (SqlType source in integers)
        {
            foreach (SqlType target in integers.Where(target => target != source))
                yield return Cast(source, target, target.Length > source.Length
                    ? Implicit
                    : Assignment, value => ToInteger(value.Integer, target));
            yield return Cast(source, SqlTypes.Numeric, Implicit, static value => SqlValue.From(SqlNumeric.From(value.Integer)));
            yield return Cast(source, SqlTypes.Float4, Implicit, static value => SqlValue.From((double)(float)value.Integer));
            yield return Cast(source, SqlTypes.Float8, Implicit, static value => SqlValue.From((double)value.Integer));
            yield return Cast(SqlTypes.Numeric, source, Assignment, value => ToInteger(value.Numeric, source));
            yield return Cast(SqlTypes.Float4, source, Assignment, value => ToInteger(value.Float, source));
            yield return Cast(SqlTypes.Float8, source, Assignment, value => ToInteger(value.Float, source));
        }

        yield return Cast(SqlTypes.Numeric, SqlTypes.Float8, Implicit,
            static value => SqlValue.From(ToFloat(value.Numeric, SqlTypes.Float8)));
        yield return Cast(SqlTypes.Numeric, SqlTypes.Float4, Implicit,
            static value => SqlValue.From(ToFloat(value.Numeric, SqlTypes.Float4)));
        yield return Cast(SqlTypes.Float4, SqlTypes.Numeric, Assignment, static value => SqlValue.From(SqlNumeric.From(value.Float, 6)));
        yield return Cast(SqlTypes.Float8, SqlTypes.Numeric, Assignment, static value => SqlValue.From(SqlNumeric.From(value.Float, 15)));
        yield return Cast(SqlTypes.Float4, SqlTypes.Float8, Implicit, null);
        yield return Cast(SqlTypes.Float8, SqlTypes.Float4, Assignment, static value => SqlValue.From(ToSingle(value.Float)));
        yield return Cast(SqlTypes.Int4, SqlTypes.Boolean, Explicit, static value => SqlValue.From(value.Integer != 0));
        yield return Cast(SqlTypes.Boolean, SqlTypes.Int4, Explicit, null);
    }

    /// <exception cref="SqlException">22003: the value is out of range for the integer type.</exception>
    public static SqlValue ToInteger(long value, SqlType target)
    {
        bool fits = target.Length switch
        {
            2 => value is >= short.MinValue and <= short.MaxValue,
            4 => value is >= int.MinValue and <= int.MaxValue,
            _ => true,
        };
        return fits ? SqlValue.From(value) : throw OutOfRange(target);
    }

    /// <summary>Rounds half to even, as PostgreSQL does for floats. A numeric rounds half away from zero.</summary>
    private static SqlValue ToInteger(double value, SqlType target)
    {
        double rounded = Math.Round(value);
        return rounded is >= long.MinValue and < 9_223_372_036_854_775_808.0 ? ToInteger((long)rounded, target) : throw OutOfRange(target);
    }

    public static SqlValue ToInteger(SqlNumeric value, SqlType target)
    {
        if (!value.TryToInteger(out BigInteger number))
        {
            string name = value.IsNaN ? "NaN" : "infinity";
            throw new SqlException(SqlState.FeatureNotSupported, $"cannot convert {name} to {target}");
        }

        return number >= long.MinValue && number <= long.MaxValue ? ToInteger((long)number, target) : throw OutOfRange(target);
    }

    private static double ToFloat(SqlNumeric value, SqlType target)
    {
        double number = value.ToDouble();
        if (target == SqlTypes.Float4)
            number = (float)number;
        return value.IsFinite && (double.IsInfinity(number) || (number == 0 && value.Sign != 0))
            ? throw new SqlException(SqlState.NumberOutOfRange, $"\"{value}\" is out of range for type {target}")
            : number;
    }

    private static double ToSingle(double value)
    {
        float single = (float)value;
        if (float.IsInfinity(single) && !double.IsInfinity(value))
            throw new SqlException(SqlState.NumberOutOfRange, "value out of range: overflow");
        return single == 0 && value != 0 ? throw new SqlException(SqlState.NumberOutOfRange, "value out of range: underflow") : single;
    }

    private static SqlException OutOfRange(SqlType type) => new(SqlState.NumberOutOfRange, $"{type} out of range");

    // ---- strings

    private static IEnumerable<SqlCast> TextTypes()
    {
        static SqlValue Trim(SqlValue value) => SqlValue.From(value.Text.TrimEnd(' '));
        static SqlValue ToName(SqlValue value) => SqlValue.From(Identifiers.Truncate(value.Text));
        static SqlValue ToByte(SqlValue value) => SqlValue.From(value.Text.Length > 1 ? value.Text[..1] : value.Text);
        yield return Cast(SqlTypes.Char, SqlTypes.Text, Implicit, Trim);
        yield return Cast(SqlTypes.Char, SqlTypes.VarChar, Implicit, Trim);
        yield return Cast(SqlTypes.Char, SqlTypes.Name, Implicit, static value => ToName(Trim(value)));
        yield return Cast(SqlTypes.Char, SqlTypes.InternalChar, Assignment, ToByte);
        yield return Cast(SqlTypes.Text, SqlTypes.VarChar, Implicit, null);
        yield return Cast(SqlTypes.Text, SqlTypes.Char, Implicit, null);
        yield return Cast(SqlTypes.Text, SqlTypes.Name, Implicit, ToName);
        yield return Cast(SqlTypes.Text, SqlTypes.InternalChar, Assignment, ToByte);
        yield return Cast(SqlTypes.VarChar, SqlTypes.Text, Implicit, null);
        yield return Cast(SqlTypes.VarChar, SqlTypes.Char, Implicit, null);
        yield return Cast(SqlTypes.VarChar, SqlTypes.Name, Implicit, ToName);
        yield return Cast(SqlTypes.VarChar, SqlTypes.InternalChar, Assignment, ToByte);
        yield return Cast(SqlTypes.Name, SqlTypes.Text, Implicit, null);
        yield return Cast(SqlTypes.Name, SqlTypes.VarChar, Assignment, null);
        yield return Cast(SqlTypes.Name, SqlTypes.Char, Assignment, null);
        yield return Cast(SqlTypes.InternalChar, SqlTypes.Text, Implicit, null);
        yield return Cast(SqlTypes.InternalChar, SqlTypes.VarChar, Assignment, null);
        yield return Cast(SqlTypes.InternalChar, SqlTypes.Char, Assignment, null);
        yield return Cast(SqlTypes.InternalChar, SqlTypes.Int4, Explicit, static value => SqlValue.From(value.Text.Length == 0
            ? 0L
            : (sbyte)value.Text[0]));
        yield return Cast(SqlTypes.Int4, SqlTypes.InternalChar, Explicit,
            static value => value.Integer is >= sbyte.MinValue and <= sbyte.MaxValue
            ? SqlValue.From(value.Integer == 0 ? "" : ((char)(byte)value.Integer).ToString())
            : throw new SqlException(SqlState.NumberOutOfRange, "\"char\" out of range"));
        foreach (SqlType type in new[] { SqlTypes.Text, SqlTypes.VarChar, SqlTypes.Char })
        {
            yield return Cast(SqlTypes.Boolean, type, Assignment, static value => SqlValue.From(value.Boolean ? "true" : "false"));
        }
    }

    // ---- bits

    private static IEnumerable<SqlCast> Bits()
    {
        yield return Cast(SqlTypes.Bit, SqlTypes.VarBit, Implicit, null);
        yield return Cast(SqlTypes.VarBit, SqlTypes.Bit, Implicit, null);
        foreach (SqlType type in new[] { SqlTypes.Int4, SqlTypes.Int8 })
        {
            yield return Cast(type, SqlTypes.Bit, Explicit, static value => BitStrings.FromInteger(value.Integer, 1)) with
            {
                ConvertToLength = static (value, length) => BitStrings.FromInteger(value.Integer, length),
            };
            yield return Cast(SqlTypes.Bit, type, Explicit, value => BitStrings.ToInteger(value.Text, type.Length * 8, type));
        }
    }

    // ---- oids

    // Unlike a literal, the cast blames the schema if that is missing.
    private static SqlValue ToRegClass(ReadOnlySpan<SqlValue> arguments, EvaluationContext context)
    {
        try
        {
            return SqlTypes.RegClass.Format.Parse(arguments[0].Text, context);
        }
        catch (SqlException error) when (error.SqlState == SqlState.UndefinedTable)
        {
            if (Identifiers.Split(arguments[0].Text) is [.., not "pg_temp" and var schema, _])
                SqlTypes.RegNamespace.Format.Parse(Identifiers.Quote(schema), context);
            throw;
        }
    }

    private static IEnumerable<SqlCast> Objects()
    {
        SqlType[] names =
        [
            SqlTypes.RegProc, SqlTypes.RegProcedure, SqlTypes.RegClass, SqlTypes.RegType, SqlTypes.RegNamespace, SqlTypes.RegRole,
            SqlTypes.RegOper, SqlTypes.RegOperator,
            SqlTypes.RegCollation, SqlTypes.RegConfig, SqlTypes.RegDictionary,
        ];
        foreach (SqlType type in names)
        {
            yield return Cast(type, SqlTypes.Oid, Implicit, null);
            yield return Cast(SqlTypes.Oid, type, Implicit, null);
        }

        yield return Cast(SqlTypes.RegProc, SqlTypes.RegProcedure, Implicit, null);
        yield return Cast(SqlTypes.RegProcedure, SqlTypes.RegProc, Implicit, null);
        foreach (SqlType text in (SqlType[])[SqlTypes.Text, SqlTypes.VarChar])
            yield return new SqlCast(text, SqlTypes.RegClass, Implicit, ToRegClass, Volatility.Stable);

        foreach (SqlType type in names.Append(SqlTypes.Oid))
        {
            yield return Cast(SqlTypes.Int2, type, Implicit, static value => SqlValue.From((long)(uint)value.Integer));
            yield return Cast(SqlTypes.Int4, type, Implicit, static value => SqlValue.From((long)(uint)value.Integer));
            yield return Cast(SqlTypes.Int8, type, Implicit, static value => value.Integer is >= 0 and <= uint.MaxValue
                ? value
                : throw new SqlException(SqlState.NumberOutOfRange, "OID out of range"));
            yield return Cast(type, SqlTypes.Int4, Assignment, static value => SqlValue.From((long)(int)value.Integer));
            yield return Cast(type, SqlTypes.Int8, Assignment, null);
        }
    }

    // ---- dates and times

    private static IEnumerable<SqlCast> Times()
    {
        yield return Cast(SqlTypes.Date, SqlTypes.Timestamp, Implicit, static value => SqlValue.From(ToTimestamp(value.Integer)));
        yield return InZone(SqlTypes.Date, SqlTypes.TimestampTz, Implicit,
            static (value, zone) => SqlValue.From(zone.ToUtc(ToTimestamp(value.Integer))));
        yield return Cast(SqlTypes.Timestamp, SqlTypes.Date, Assignment, static value => SqlValue.From(ToDate(value.Integer)));
        yield return Cast(SqlTypes.Timestamp, SqlTypes.Time, Assignment, static value => ToTime(value.Integer));
        yield return InZone(SqlTypes.Timestamp, SqlTypes.TimestampTz, Implicit,
            static (value, zone) => SqlValue.From(zone.ToUtc(value.Integer)));
        yield return InZone(SqlTypes.TimestampTz, SqlTypes.Date, Assignment,
            static (value, zone) => SqlValue.From(ToDate(zone.ToLocal(value.Integer))));
        yield return InZone(SqlTypes.TimestampTz, SqlTypes.Time, Assignment, static (value, zone) => ToTime(zone.ToLocal(value.Integer)));
        yield return InZone(SqlTypes.TimestampTz, SqlTypes.Timestamp, Assignment,
            static (value, zone) => SqlValue.From(zone.ToLocal(value.Integer)));
        yield return InZone(SqlTypes.TimestampTz, SqlTypes.TimeTz, Assignment, static (value, zone) => Calendar.IsFinite(value.Integer)
            ? SqlValue.From(new TimeWithZone(ToTime(zone.ToLocal(value.Integer)).Integer, -zone.OffsetAt(value.Integer)))
            : SqlValue.Null);
        yield return Cast(SqlTypes.Time, SqlTypes.Interval, Implicit, static value => SqlValue.From(new SqlInterval(value.Integer, 0, 0)));
        yield return new SqlCast(SqlTypes.Time, SqlTypes.TimeTz, Implicit, static (arguments, context) =>
            SqlValue.From(new TimeWithZone(arguments[0].Integer,
                -context.TimeZone.OffsetOfLocal(TimeFunctions.Today(context) + arguments[0].Integer))), Volatility.Stable);
        yield return Cast(SqlTypes.TimeTz, SqlTypes.Time, Assignment, static value => SqlValue.From(value.TimeWithZone.Microseconds));
        yield return Cast(SqlTypes.Interval, SqlTypes.Time, Assignment, static value =>
            SqlValue.From(Calendar.Modulo(value.Interval.Microseconds, Calendar.MicrosecondsPerDay)));
    }

    private static SqlCast InZone(SqlType source, SqlType target, CastContext context, Func<SqlValue, SqlTimeZone, SqlValue> convert) =>
        new(source, target, context, (arguments, evaluation) => convert(arguments[0], evaluation.TimeZone), Volatility.Stable);

    public static long ToTimestamp(long days) => days switch
    {
        Calendar.DateInfinity => Calendar.Infinity,
        Calendar.DateNegativeInfinity => Calendar.NegativeInfinity,
        >= Calendar.TimestampEnd / Calendar.MicrosecondsPerDay =>
            throw new SqlException(SqlState.DateTimeOverflow, "date out of range for timestamp"),
        _ => days * Calendar.MicrosecondsPerDay,
    };

    public static long ToDate(long timestamp) => timestamp switch
    {
        Calendar.Infinity => Calendar.DateInfinity,
        Calendar.NegativeInfinity => Calendar.DateNegativeInfinity,
        _ => Calendar.Split(timestamp).Days,
    };

    private static SqlValue ToTime(long timestamp) =>
        Calendar.IsFinite(timestamp) ? SqlValue.From(Calendar.Split(timestamp).Time) : SqlValue.Null;

    // ---- JSON

    private static IEnumerable<SqlCast> JsonTypes()
    {
        yield return Cast(SqlTypes.Json, SqlTypes.Jsonb, Assignment, static value => SqlValue.From(JsonParser.Parse(value.Text)));
        yield return Cast(SqlTypes.Jsonb, SqlTypes.Json, Assignment, static value => SqlValue.From(value.Json.ToString()));
        yield return FromJsonb(SqlTypes.Boolean, static json => json is JsonBoolean boolean
            ? SqlValue.From(boolean.Value)
            : throw CannotCast(json, SqlTypes.Boolean));
        yield return FromJsonb(SqlTypes.Numeric, static json => SqlValue.From(NumberOf(json, SqlTypes.Numeric)));
        foreach (SqlType type in new[] { SqlTypes.Int2, SqlTypes.Int4, SqlTypes.Int8 })
            yield return FromJsonb(type, json => ToInteger(NumberOf(json, type), type));
        foreach (SqlType type in new[] { SqlTypes.Float4, SqlTypes.Float8 })
            yield return FromJsonb(type, json => SqlValue.From(ToFloat(NumberOf(json, type), type)));
    }

    // JSON's null becomes SQL's, as in PostgreSQL 18. Earlier versions raise an error.
    private static SqlCast FromJsonb(SqlType target, Func<JsonValue, SqlValue> convert) =>
        Cast(SqlTypes.Jsonb, target, Explicit, value => ReferenceEquals(value.Json, JsonValue.Null) ? SqlValue.Null : convert(value.Json));

    private static SqlNumeric NumberOf(JsonValue value, SqlType target) =>
        value is JsonNumber number ? number.Value : throw CannotCast(value, target);

    private static SqlException CannotCast(JsonValue value, SqlType target)
    {
        string kind = value.TypeName is "array" or "object" or "null" or "string" or "boolean" ? value.TypeName : "numeric";
        return new SqlException(SqlState.InvalidParameterValue, $"cannot cast jsonb {kind} to type {target}");
    }
}
