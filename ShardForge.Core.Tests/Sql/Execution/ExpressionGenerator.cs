namespace ShardForge.Tests.Sql.Execution;

/// <summary>A column that expressions can use.</summary>
internal sealed record KnownColumn(string Name, string Type);

/// <summary>Generates random expressions of a given type from columns and boundary values.</summary>
/// <remarks>
/// With <paramref name="isSafe"/>, no expression overflows or divides by zero. Conditions need this, because their evaluation order is
/// unspecified.
/// </remarks>
internal sealed class ExpressionGenerator(Random random, IReadOnlyList<KnownColumn> columns, bool isSafe)
{
    private const int DepthMax = 3;

    public static string[] Types { get; } = ["int", "bigint", "numeric", "float8", "text", "date", "timestamp", "boolean", "int[]"];

    private string Pick(params string[] choices) => choices[random.Next(choices.Length)];

    public string AnyType() => Pick(Types);

    /// <summary>Returns a constant or, in most cases, a column, so that results depend on the data.</summary>
    private string Leaf(string type)
    {
        KnownColumn[] fitting = [.. columns.Where(column => column.Type == type)];
        return fitting.Length > 0 && random.Next(4) > 0 ? fitting[random.Next(fitting.Length)].Name : Constant(type);
    }

    private string Constant(string type) => type switch
    {
        "int" => Pick("0", "1", "-1", "7", "3", "null::int", "2147483647"),
        "bigint" => Pick("0::bigint", "5000000000", "-1::bigint", "null::bigint"),
        "numeric" => Pick("0.5", "1.25", "-3.75", "100.0", "null::numeric"),
        "float8" => Pick("0.5::float8", "-2.25::float8", "1e10::float8", "null::float8"),
        "text" => Pick("'a'", "'A b'", "''", "'zz'", "null::text", "'ä'"),
        "date" => Pick("date '2024-02-29'", "date '2000-01-01'", "null::date", "date '1999-12-31'"),
        "timestamp" => Pick("timestamp '2024-02-29 12:30:00'", "timestamp '2000-01-01'", "null::timestamp"),
        "boolean" => Pick("true", "false", "null::boolean"),
        _ => Pick("array[1,2,3]", "'{}'::int[]", "array[7,null]", "null::int[]"),
    };

    public string Make(string type, int depth = 0)
    {
        int next = depth + 1;
        if (depth >= DepthMax || random.Next(5) < 2)
            return Leaf(type);
        switch (random.Next(8))
        {
            case 0:
                return $"coalesce({Make(type, next)}, {Make(type, next)})";
            case 1:
                return $"case when {Make("boolean", next)} then {Make(type, next)} else {Make(type, next)} end";
            case 2 when type != "int[]":
                return $"nullif({Make(type, next)}, {Make(type, next)})";
            case 3 when type != "int[]":
                return $"{Pick("greatest", "least")}({Make(type, next)}, {Make(type, next)})";
            default:
                return type switch
                {
                    "int" => Integer(next),
                    "bigint" => Pick($"({Make("int", next)})::bigint", $"({Make("bigint", next)} % 1000)", $"({Make("int", next)} * 2::bigint)"),
                    "numeric" => Number(next),
                    "float8" => Pick($"({Make("float8", next)} * 0.5)", $"({Make("int", next)})::float8", $"abs({Make("float8", next)})"),
                    "text" => Text(next),
                    "date" => Pick($"({Make("date", next)} + {Pick("1", "-30", "366")})", $"({Make("timestamp", next)})::date"),
                    "timestamp" => Pick($"({Make("date", next)})::timestamp", $"({Make("timestamp", next)} + interval '{Interval()}')",
                        $"date_trunc('{Pick("month", "day", "year", "hour")}', {Make("timestamp", next)})"),
                    "boolean" => Condition(next),
                    _ => Pick($"({Make("int[]", next)} || {Make("int", next)})", $"array[{Make("int", next)}, {Make("int", next)}]"),
                };
        }
    }

    private string Interval() => Pick("1 day", "1 month", "-2 hours", "1 year 3 days", "00:00:30");

    private string Integer(int depth)
    {
        if (!isSafe && random.Next(3) == 0)
            return $"({Make("int", depth)} {Pick("+", "-", "*", "/", "%")} {Make("int", depth)})";
        return Pick($"({Make("int", depth)} % 10 + {Pick("1", "-5", "3")})", $"length({Make("text", depth)})",
            $"({Make("int", depth)} / {Pick("2", "3", "-7", "1000")})", $"extract(year from {Make("date", depth)})::int",
            $"cardinality({Make("int[]", depth)})", $"({Make("int[]", depth)})[{Pick("1", "2")}]", $"sign({Make("int", depth)})::int",
            $"({Make("date", depth)} - date '2020-01-01')", $"position('a' in {Make("text", depth)})");
    }

    private string Number(int depth)
    {
        if (!isSafe && random.Next(3) == 0)
            return $"({Make("numeric", depth)} / {Make("numeric", depth)})";
        return Pick($"({Make("numeric", depth)} {Pick("+", "-", "*")} {Make("numeric", depth)})", $"({Make("int", depth)})::numeric",
            $"round({Make("numeric", depth)}, {Pick("0", "1", "3", "-1")})", $"abs({Make("numeric", depth)})",
            $"({Make("numeric", depth)} / {Pick("3", "0.7", "-11")})", $"trunc({Make("numeric", depth)})",
            $"({Make("numeric", depth)})::numeric(20,{Pick("0", "2", "5")})", $"extract(day from {Make("timestamp", depth)})");
    }

    private string Text(int depth) => Pick(
        $"({Make("text", depth)} || {Make("text", depth)})", $"upper({Make("text", depth)})", $"({Make("int", depth)})::text",
        $"substr({Make("text", depth)}, {Pick("1", "2", "0")}, 2)", $"({Make(Pick(Types), depth)})::text", $"trim({Make("text", depth)})",
        $"lpad({Make("text", depth)}, 4, '*')", $"replace({Make("text", depth)}, 'a', 'bb')", $"left({Make("text", depth)}, {Pick("1", "-1")})",
        $"to_char({Make("date", depth)}, 'YYYY-MM')", $"concat({Make("text", depth)}, {Make("int", depth)})",
        $"({Make("text", depth)})::varchar(2)");

    public string Condition(int depth = 0)
    {
        if (depth >= DepthMax)
            return Leaf("boolean");
        int next = depth + 1;
        string type = Pick("int", "bigint", "numeric", "float8", "text", "date", "timestamp", "int");
        return random.Next(12) switch
        {
            0 => $"({Make("boolean", next)} and {Make("boolean", next)})",
            1 => $"({Make("boolean", next)} or {Make("boolean", next)})",
            2 => $"not ({Make("boolean", next)})",
            3 => $"({HideAny(Make(AnyType(), next))} is {Pick("", "not ")}null)",
            4 => $"({Make(type, next)} in ({Constant(type)}, {Make(type, next)}))",
            5 => $"({Make(type, next)} not in ({Constant(type)}, {Constant(type)}))",
            6 => $"({Make(type, next)} between {Make(type, next)} and {Make(type, next)})",
            7 => $"({Make("text", next)} {Pick("like", "not like", "ilike")} '{Pick("a%", "%", "_", "%b", "A%")}')",
            8 => $"({Make(type, next)} is {Pick("", "not ")}distinct from {Make(type, next)})",
            9 => $"({Make("int", next)} = {Pick("any", "all")}({Make("int[]", next)}))",
            10 => $"({HideAny(Make("boolean", next))} is {Pick("true", "not false", "unknown")})",
            _ => $"({Make(type, next)} {Pick("=", "<>", "<", "<=", ">", ">=")} {Make(type, next)})",
        };
    }

    // PostgreSQL 15 drops an outer join's unmatched rows for "(x = any('{}')) is not null", which is true for them. 18 keeps them.
    private static string HideAny(string tested) => tested.Contains(" any(", StringComparison.Ordinal) ? $"coalesce({tested})" : tested;
}
