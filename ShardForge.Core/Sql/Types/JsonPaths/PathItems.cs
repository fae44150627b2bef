using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Types.JsonPaths;

/// <summary>A date or time item that <c>.datetime()</c> parsed from a string. It is output as a string again.</summary>
internal sealed class JsonTime(SqlType type, SqlValue value, string text) : JsonValue
{
    public SqlType Type { get; } = type;

    public SqlValue Value { get; } = value;

    public override string TypeName => Type.DisplayName;

    protected override int Rank => 1;

    protected override int CompareSame(JsonValue other) => string.CompareOrdinal(ToString(), other.ToString());

    public override void Write(StringBuilder output) => output.Append(text);
}

/// <summary>The arithmetic, comparisons and item methods of SQL/JSON paths.</summary>
internal sealed class PathItems(EvaluationContext context, bool usesZone)
{
    private static readonly SqlType[] s_timeTypes =
        [SqlTypes.Date, SqlTypes.TimeTz, SqlTypes.Time, SqlTypes.TimestampTz, SqlTypes.Timestamp];

    /// <summary>
    /// Returns whether an error is a data exception (class 22), which makes a predicate unknown and is suppressed in silent mode.
    /// </summary>
    public static bool IsAboutData(SqlException error) => error.SqlState.StartsWith("22", StringComparison.Ordinal);

    // ---- numbers

    public static JsonValue Sign(char sign, JsonValue item) => item is JsonNumber number
        ? sign == '-' ? new JsonNumber(-number.Value) : number
        : throw new SqlException(SqlState.NoJsonNumber, $"operand of unary jsonpath operator {sign} is not a numeric value");

    public static JsonValue Combine(char sign, List<JsonValue> left, List<JsonValue> right)
    {
        SqlNumeric first = Single(left, "left", sign);
        SqlNumeric second = Single(right, "right", sign);
        return new JsonNumber(sign switch
        {
            '+' => first + second,
            '-' => first - second,
            '*' => first * second,
            '/' => first / second,
            _ => first % second,
        });
    }

    private static SqlNumeric Single(List<JsonValue> items, string side, char sign) => items is [JsonNumber number]
        ? number.Value
        : throw new SqlException(SqlState.NoSingleJsonItem, $"{side} operand of jsonpath operator {sign} is not a single numeric value");

    public static long ToIndex(List<JsonValue> items)
    {
        if (items is not [JsonNumber number])
            throw new SqlException(SqlState.InvalidJsonSubscript, "jsonpath array subscript is not a single numeric value");
        SqlNumeric whole = number.Value.Truncate(0);
        return whole.Digits >= int.MinValue && whole.Digits <= int.MaxValue
            ? (long)whole.Digits
            : throw new SqlException(SqlState.InvalidJsonSubscript, "jsonpath array subscript is out of integer range");
    }

    // ---- comparisons

    /// <summary>Compares two items. Returns null (unknown) if their types differ, or if they are arrays or objects.</summary>
    public bool? Compare(string symbol, JsonValue left, JsonValue right)
    {
        if (left is JsonTime first && right is JsonTime second)
            return CompareTimes(first, second) is { } times ? Holds(symbol, times) : null;
        if (left.TypeName != right.TypeName)
            return left.TypeName == "null" || right.TypeName == "null" ? symbol == "!=" : null;
        return left is JsonArray or JsonObject ? null : Holds(symbol, left.CompareTo(right));
    }

    private static bool Holds(string symbol, int order) => symbol switch
    {
        "==" => order == 0,
        "!=" => order != 0,
        "<" => order < 0,
        "<=" => order <= 0,
        ">" => order > 0,
        _ => order >= 0,
    };

    private int? CompareTimes(JsonTime left, JsonTime right)
    {
        bool isTime = left.Type == SqlTypes.Time || left.Type == SqlTypes.TimeTz;
        if (isTime != (right.Type == SqlTypes.Time || right.Type == SqlTypes.TimeTz))
            return null;
        if (left.Type == right.Type)
            return left.Type.Format.Compare(left.Value, right.Value);
        bool hasZone = left.Type == SqlTypes.TimestampTz || right.Type == SqlTypes.TimestampTz || isTime;
        SqlType common = isTime ? SqlTypes.TimeTz : hasZone ? SqlTypes.TimestampTz : SqlTypes.Timestamp;
        if (hasZone && !usesZone)
        {
            JsonTime local = left.Type == common ? right : left;
            throw new SqlException(SqlState.FeatureNotSupported,
                $"cannot convert value from {local.Type.Name} to {common.Name} without time zone usage")
            {
                Hint = "Use *_tz() function for time zone support.",
            };
        }

        return common.Format.Compare(Convert(left, common), Convert(right, common));
    }

    private SqlValue Convert(JsonTime time, SqlType type) =>
        CastTable.TryFind(time.Type, type, CastContext.Explicit, out SqlCast? cast) && cast.Body is { } body
            ? body([time.Value], context) : time.Value;

    // ---- methods

    public IEnumerable<JsonValue> Call(MethodStep method, JsonValue item, bool refuses)
    {
        switch (method.Name)
        {
            case "type":
                return [new JsonString(item.TypeName)];
            case "size":
                if (item is not JsonArray && refuses)
                    throw new SqlException(SqlState.NoJsonArray, "jsonpath item method .size() can only be applied to an array");
                return [new JsonNumber(SqlNumeric.From(item is JsonArray array ? array.Items.Count : 1))];
            case "double":
                return [ToDouble(item)];
            case "datetime":
                return [ToTime(item, method.Argument)];
            case "keyvalue":
                return item is JsonObject members ? members.Members.Select(static member => new JsonObject(
                [
                    new("id", new JsonNumber(SqlNumeric.Zero)), new("key", new JsonString(member.Key)), new("value", member.Value),
                ])) : throw new SqlException(SqlState.NoJsonObject, "jsonpath item method .keyvalue() can only be applied to an object");
            default:
                if (item is not JsonNumber { Value: var number })
                    throw NotNumeric($"jsonpath item method .{method.Name}() can only be applied to a numeric value");
                return [new JsonNumber(method.Name switch
                {
                    "abs" => number.Abs(),
                    "floor" => number.Floor(),
                    _ => number.Ceiling(),
                })];
        }
    }

    private static SqlException NotNumeric(string message) => new(SqlState.NonNumericJsonItem, message);

    private JsonNumber ToDouble(JsonValue item)
    {
        if (item is not (JsonNumber or JsonString))
            throw NotNumeric("jsonpath item method .double() can only be applied to a string or numeric value");
        try
        {
            double value = SqlTypes.Float8.Format.Parse(item is JsonString text ? text.Value : item.ToString(), context).Float;
            if (double.IsFinite(value))
                return item as JsonNumber ?? new JsonNumber(SqlNumeric.From(value, 15));
        }
        catch (SqlException)
        {
            // Ignored: the jsonpath error below replaces it.
        }

        throw NotNumeric("argument of jsonpath item method .double() is invalid for type double precision");
    }

    private JsonTime ToTime(JsonValue item, string? template)
    {
        if (item is not JsonString text)
            throw Invalid("jsonpath item method .datetime() can only be applied to a string");
        if (template is not null)
        {
            (SqlType type, SqlValue value, int secondsEast) = TimeTemplate.ParseAny(text.Value, template);
            return Create(type, value, secondsEast);
        }

        // Infer the type from the text: a date has hyphens, a time has colons, and a zone follows a time.
        bool hasDate = text.Value.Length >= 8 && text.Value[4] == '-' && text.Value.AsSpan(5).IndexOf('-') is 1 or 2;
        bool hasTime = text.Value.Contains(':', StringComparison.Ordinal);
        int clock = hasDate ? 8 : 0;
        bool hasZone = hasTime && text.Value.AsSpan(clock).ContainsAny('+', '-', 'Z');
        SqlType wanted = s_timeTypes[(hasDate, hasTime, hasZone) switch
        {
            (true, false, _) => 0,
            (false, _, true) => 1,
            (false, _, false) => 2,
            (true, true, true) => 3,
            _ => 4,
        }];
        if (hasDate || hasTime)
        {
            try
            {
                SqlValue value = wanted.Format.Parse(text.Value, context);
                long local = wanted == SqlTypes.TimestampTz ? SqlTypes.Timestamp.Format.Parse(text.Value, context).Integer : value.Integer;
                return Create(wanted, value, (int)((local - value.Integer) / Calendar.MicrosecondsPerSecond));
            }
            catch (SqlException)
            {
                // Ignored: the jsonpath error below replaces it.
            }
        }

        throw Invalid($"datetime format is not recognized: \"{text.Value}\"");
    }

    private static SqlException Invalid(string message) => new(SqlState.InvalidJsonTime, message);

    /// <summary>Creates a datetime item. A timestamptz is shown with its original offset, and an offset always has minutes.</summary>
    private static JsonTime Create(SqlType type, SqlValue value, int secondsEast)
    {
        string json = JsonWriter.ToJson(type, value, new EvaluationContext { TimeZone = SqlTimeZone.Fixed(secondsEast) });
        return new(type, value, type == SqlTypes.TimeTz && json[^4] is '+' or '-' ? $"{json[..^1]}:00\"" : json);
    }
}
