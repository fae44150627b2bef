using System.Text.RegularExpressions;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Generates seeded random queries over a few tables, combining joins, subqueries, grouping, windows and set operations.</summary>
/// <remarks>The order of result rows is unspecified unless the statement ends with an ORDER BY on a unique key.</remarks>
internal sealed partial class StatementGenerator(int seed)
{
    private const int DepthMax = 2;

    private static readonly (string Name, KnownColumn[] Columns)[] s_tables =
    [
        ("a", [new("id", "int"), new("i", "int"), new("l", "bigint"), new("n", "numeric"), new("f", "float8"), new("s", "text"),
            new("d", "date"), new("t", "timestamp"), new("o", "boolean")]),
        ("b", [new("id", "int"), new("a_id", "int"), new("s", "text"), new("n", "numeric"), new("v", "int[]")]),
        ("c", [new("x", "int"), new("y", "text"), new("z", "boolean")]),
    ];

    private readonly Random _random = new(seed);
    private int _names;

    public static string[] Setup { get; } =
    [
        "create table a (id int primary key, i int, l bigint, n numeric, f float8, s text, d date, t timestamp, o boolean)",
        "insert into a values (1, 0, 0, 0.5, 0, '', '2000-01-01', '2000-01-01 00:00:00', true), "
            + "(2, 2147483647, 9223372036854775807, 1.5, 1.5, 'a', '1999-12-31', '1999-12-31 23:59:59.999999', false), "
            + "(3, -2147483648, -9223372036854775808, -0.001, -8.25, 'A b', '0001-01-01', '2024-02-29 12:30:00', null), "
            + "(4, null, null, null, null, null, null, null, null), (5, 7, 7, 7.25, 7, '7', '2024-02-29', '2024-02-29 00:00:00', true), "
            + "(6, -7, 100, 99999.99, 0.125, 'ä€😀', '9999-12-31', '2038-01-19 03:14:07', false), "
            + "(7, 7, 8, 7.25, 1e10, 'aa', '2024-02-29', '2024-03-31 10:00:00', true), (8, 1, 1, 0.25, -0.5, '%_', '1970-01-01', null, null)",
        "create index on a (i)", "create index on a (s desc, id)", "create index on a (d, o)", "create unique index on a (l)",
        "create table b (id int primary key, a_id int, s text, n numeric, v int[])",
        "insert into b values (10, 1, 'a', 1.5, '{1,2,3}'), (11, 1, 'b', 7.25, '{}'), (12, 5, 'aa', null, '{7,null}'), "
            + "(13, 5, null, 0.5, null), (14, null, 'A b', 2.5, '{0}'), (15, 99, '7', -3.5, '{2147483647}'), (16, 7, 'a', 1.5, '{1,2,3}')",
        "create index on b (a_id)",
        "create table c (x int, y text, z boolean)",
        "insert into c values (1, 'a', true), (1, 'a', true), (7, 'b', null), (null, null, false), (null, 'a', true), (2, '', false)",
    ];

    /// <summary>A generated query with its column types, so that it can be used as a subquery.</summary>
    private sealed record Made(string Text, IReadOnlyList<string> Types);

    public string Next()
    {
        switch (_random.Next(8))
        {
            case 0:
                return $"select id, {List(Expressions(s_tables[0].Columns, isSafe: false), _random.Next(1, 4))} from a order by id";
            case 1:
                ExpressionGenerator values = Expressions(s_tables[0].Columns, isSafe: true);
                return $"select id from a where {values.Condition()} order by {values.Make(values.AnyType())} {Pick("", "desc", "nulls first")}, id "
                    + $"{Pick("", "limit 3", "limit 2 offset 1", "offset 2")}";
            default:
                return Query(0).Text;
        }
    }

    /// <summary>
    /// Compares two results. Row order is ignored unless the statement orders by the key. Scale is ignored too, because a group of equal
    /// numbers may be shown as 1.0 or as 1.00.
    /// </summary>
    public static bool AreSame(string statement, string left, string right)
    {
        if (left == right || statement.StartsWith("select id", StringComparison.Ordinal))
            return left == right;
        return Normalize(left) == Normalize(right);

        static string Normalize(string answer) => string.Join('\n', answer.Split('\n')
            .Select(static row => TrailingZeros().Replace(row, "$1")).Order(StringComparer.Ordinal));
    }

    [GeneratedRegex(@"(?<=\d)(?:\.0+|(\.\d*[1-9])0+)(?=$|\|)")]
    private static partial Regex TrailingZeros();

    private string Pick(params string[] choices) => choices[_random.Next(choices.Length)];

    private ExpressionGenerator Expressions(IReadOnlyList<KnownColumn> columns, bool isSafe) => new(_random, columns, isSafe);

    private static string List(ExpressionGenerator values, int count) =>
        string.Join(", ", Enumerable.Range(0, count).Select(_ => values.Make(values.AnyType())));

    // ---- queries

    private Made Query(int depth, string[]? types = null) => _random.Next(depth < DepthMax ? 12 : 7) switch
    {
        0 or 1 => Grouped(depth, types),
        2 when types is null => Windowed(depth),
        7 or 8 => Combined(depth, types),
        9 => Named(depth, types),
        _ => Plain(depth, types),
    };

    private string[] SomeTypes() => [.. Enumerable.Range(0, _random.Next(1, 4)).Select(_ => Pick(ExpressionGenerator.Types))];

    private static string Columns(IEnumerable<string> values) => string.Join(", ", values.Select((value, i) => $"{value} as c{i}"));

    private Made Plain(int depth, string[]? types)
    {
        types ??= SomeTypes();
        List<KnownColumn> known = [];
        string from = From(depth, known);
        ExpressionGenerator values = Expressions(known, isSafe: true);
        string where = _random.Next(3) > 0 ? $" where {Filter(values, known, depth)}" : "";
        string distinct = _random.Next(5) == 0 ? "distinct " : "";
        return new Made($"select {distinct}{Columns(types.Select(type => Value(values, known, type, depth)))} from {from}{where}", types);
    }

    /// <summary>Returns an expression of the type, which is sometimes a scalar subquery that may be correlated.</summary>
    private string Value(ExpressionGenerator values, List<KnownColumn> known, string type, int depth)
    {
        if (depth >= DepthMax || _random.Next(8) > 0 || type is "int[]" or "boolean")
            return values.Make(type);
        (string table, KnownColumn[] columns) = s_tables[_random.Next(s_tables.Length)];
        string name = $"q{_names++}";
        List<KnownColumn> inner = [.. columns.Select(column => new KnownColumn($"{name}.{column.Name}", column.Type))];
        ExpressionGenerator both = Expressions([.. inner, .. known], isSafe: true);
        return $"(select {Pick("min", "max")}({Expressions(inner, isSafe: true).Make(type)}) from {table} {name} where {both.Condition(1)})";
    }

    private string Filter(ExpressionGenerator values, List<KnownColumn> known, int depth)
    {
        if (depth >= DepthMax || _random.Next(4) > 0)
            return values.Condition();
        string type = Pick("int", "text", "numeric");
        (string table, KnownColumn[] columns) = s_tables[_random.Next(s_tables.Length)];
        string name = $"q{_names++}";
        List<KnownColumn> inner = [.. columns.Select(column => new KnownColumn($"{name}.{column.Name}", column.Type))];
        string condition = Expressions([.. inner, .. known], isSafe: true).Condition(1);
        string value = Expressions(inner, isSafe: true).Make(type, 2);
        return _random.Next(4) switch
        {
            0 => $"{Pick("", "not ")}exists (select 1 from {table} {name} where {condition})",
            1 => $"{values.Make(type)} {Pick("in", "not in")} (select {value} from {table} {name} where {condition})",
            2 => $"{values.Make(type)} {Pick("=", "<", ">=", "<>")} {Pick("any", "all")} (select {value} from {table} {name})",
            _ => $"{values.Condition(1)} and exists (select 1 from {table} {name} where {condition})",
        };
    }

    private Made Grouped(int depth, string[]? types)
    {
        types ??= SomeTypes();
        List<KnownColumn> known = [];
        string from = From(depth, known);
        ExpressionGenerator values = Expressions(known, isSafe: true);
        string where = _random.Next(3) == 0 ? $" where {values.Condition()}" : "";
        string groupType = Pick("int", "text", "date", "boolean", "numeric");
        string group = values.Make(groupType);
        if (group.StartsWith('\'') || group is "true" or "false")
            group = $"({group} is null)";
        bool hasGroup = _random.Next(4) > 0;
        string[] shown = [.. types.Select(type => hasGroup && type == groupType && _random.Next(2) == 0 ? group : Aggregate(values, type))];
        string clause = !hasGroup ? ""
            : _random.Next(6) == 0 && known.Exists(column => group.Contains(column.Name, StringComparison.Ordinal)) ? $" group by rollup ({group})"
            : $" group by {group}";
        string having = _random.Next(5) == 0 ? $" having count(*) {Pick(">", "<=", "=")} {Pick("1", "2", "0")}" : "";
        return new Made($"select {Columns(shown)} from {from}{where}{clause}{having}", types);
    }

    private string Aggregate(ExpressionGenerator values, string type)
    {
        string filter = _random.Next(6) == 0 ? $" filter (where {values.Condition(1)})" : "";
        string distinct = _random.Next(6) == 0 ? "distinct " : "";
        string text = values.Make("text", 2);
        string number = values.Make("int", 2);
        return type switch
        {
            "int" => Pick($"min({number}){filter}", $"max({number}){filter}", $"count({distinct}{text})::int"),
            "bigint" => Pick($"count(*){filter}", $"count({distinct}{values.Make(values.AnyType())}){filter}", $"sum({distinct}{number}){filter}"),
            "numeric" => Pick($"sum({distinct}{values.Make("numeric")}){filter}", $"avg({distinct}{number}){filter}",
                $"avg({values.Make("numeric")}){filter}", $"sum({values.Make("bigint")}){filter}", $"var_pop({number}){filter}"),
            "text" => Pick($"min({text}){filter}", $"max({text}){filter}", $"string_agg({distinct}{text}, ',' order by {text}){filter}"),
            "boolean" => $"{Pick("bool_and", "bool_or", "every")}({values.Make("boolean")}){filter}",
            "int[]" => $"array_agg({distinct}{number} order by {number}){filter}",
            _ => $"{Pick("min", "max")}({values.Make(type)}){filter}",
        };
    }

    private Made Windowed(int depth)
    {
        List<KnownColumn> known = [];
        string from = From(depth, known);
        ExpressionGenerator values = Expressions(known, isSafe: true);
        string partition = _random.Next(2) == 0 ? $"partition by {values.Make(Pick("int", "text", "boolean"))} " : "";
        string order = $"order by {values.Make(Pick("int", "text", "date", "numeric"))} {Pick("", "desc", "nulls first")}";
        string type = Pick("int", "numeric", "date");
        string call = Pick("rank()", "dense_rank()", "percent_rank()", "cume_dist()", $"count({values.Make(type)})", "count(*)",
            $"min({values.Make(type)})", $"sum({values.Make("int")})");
        return new Made($"select {call} over ({partition}{order}) as w, {values.Make(type)} as v from {from}", ["?", "?"]);
    }

    private Made Combined(int depth, string[]? types)
    {
        types ??= SomeTypes();
        string operation = types.Contains("int[]") ? "union all" : Pick("union", "union all", "intersect", "except", "intersect all", "except all");
        return new Made($"({Query(depth + 1, types).Text}) {operation} ({Query(depth + 1, types).Text})", types);
    }

    private Made Named(int depth, string[]? types)
    {
        Made inner = Query(depth + 1, SomeTypes());
        string name = $"w{_names++}";
        List<KnownColumn> known = [.. inner.Types.Select((type, i) => new KnownColumn($"{name}.c{i}", type))];
        ExpressionGenerator values = Expressions(known, isSafe: true);
        types ??= SomeTypes();
        return new Made($"with {name} as ({inner.Text}) select {Columns(types.Select(type => values.Make(type)))} from {name} "
            + $"where {values.Condition(1)}", types);
    }

    // ---- the FROM clause

    private string From(int depth, List<KnownColumn> known)
    {
        string first = Source(depth, known);
        return _random.Next(5) switch
        {
            0 or 1 => first,
            2 => $"{first}, {Source(depth, known)}",
            _ => AddJoin(first, depth, known),
        };
    }

    private string AddJoin(string left, int depth, List<KnownColumn> known)
    {
        KnownColumn[] before = [.. known];
        string right = Source(depth, known);
        KnownColumn[] added = [.. known.Skip(before.Length)];
        string kind = Pick("join", "left join", "right join", "join", "left join", "full join");

        // An equality of columns gives the planner a choice of join methods, and a full join requires one.
        (KnownColumn Left, KnownColumn Right)[] pairs =
            [.. before.SelectMany(one => added.Where(other => other.Type == one.Type && one.Type != "int[]").Select(other => (one, other)))];
        string on = pairs.Length == 0 ? "1 = 1" : pairs[_random.Next(pairs.Length)] is var pair ? $"{pair.Left.Name} = {pair.Right.Name}" : "";
        if (kind != "full join" && _random.Next(3) == 0)
            on += $" and {Expressions(known, isSafe: true).Condition(1)}";
        return $"{left} {kind} {right} on {on}";
    }

    private string Source(int depth, List<KnownColumn> known)
    {
        string name = $"r{_names++}";
        if (depth < DepthMax && _random.Next(5) == 0)
        {
            Made inner = Query(depth + 1, SomeTypes());
            known.AddRange(inner.Types.Select((type, i) => new KnownColumn($"{name}.c{i}", type)));
            return $"({inner.Text}) {name}";
        }

        (string table, KnownColumn[] columns) = s_tables[_random.Next(s_tables.Length)];
        known.AddRange(columns.Select(column => new KnownColumn($"{name}.{column.Name}", column.Type)));
        return $"{table} {name}";
    }
}
