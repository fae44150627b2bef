namespace ShardForge.Tests.Sql.Types;

/// <summary>Makes statements over rows, nulls, domains and extreme numbers, whose answers PostgreSQL's manual or code fixes.</summary>
/// <param name="seed">Selects the rows and the statements.</param>
/// <param name="version">The major version of the PostgreSQL that answers too. What it has changed since is left out.</param>
internal sealed class ValueGenerator(int seed, int version)
{
    private static readonly string[] s_operators = ["=", "<>", "<", "<=", ">", ">="];

    private static readonly (string Type, string[] Columns, string[] Values)[] s_fields =
    [
        ("int", ["a", "b"], ["1", "2", "3"]),
        ("int", ["b", "a", "small"], ["1", "2", "3"]),
        ("numeric", ["n", "n", "a"], ["1", "2.0", "2", "NaN", "-Infinity"]),
        ("text", ["t"], ["", "a", "b"]),
        ("jsonb", ["j", "j -> 'k'"], ["[]", "null", "1", "[1]", "{}", "\"a\"", """{"k": []}""", """{"k": 1}""", """{"k": [[]]}"""]),
        ("pair", ["p", "q"], ["(1,1)", "(1,)", "(,1)", "(,)", "(2,1)"]),
    ];

    private static readonly string[] s_numbers =
    [
        "0", "0.000", "1", "1.000", "-1", "2", "-2", "3", "7", "10", "-10", "100", "1000", "10000", "0.1", "0.01", "0.001", "0.5", "-0.5",
        "1.5", "0.9", "1.1", "18", "-18", "30", "-30", "0.25", "1e-18", "1e18", "1e-30", "1e40", "1e-300", "1e300", "9999", "99999999",
        "1.00000000000000000001", "0.99999999999999999999", "2147483647", "-2147483648", "2147483648", "9223372036854775807",
        "-9223372036854775808", "100000000000000000001", "2.718281828459045", "2.302585092994046", "NaN", "Infinity", "-Infinity",
    ];

    private static readonly (string Type, string[] Texts)[] s_domains =
    [
        ("code", ["USD", "USDT", "US", "USD  ", "", "1234"]),
        ("short_code", ["USD", "USDT", "XXX", "XXXX"]),
        ("padded", ["a", "abc", "abcd", "abc  "]),
        ("flags", ["1", "101", "1011"]),
        ("few_flags", ["1", "101", "1011"]),
        ("price", ["1.005", "99.995", "100", "-1", "NaN"]),
        ("days", ["1", "1 02:03", "36 hours"]),
        ("moment", ["2030-01-01 10:00:00.5", "infinity"]),
        ("codes", ["{USD}", "{USD,USDT}", "{}", "{NULL}"]),
        ("code[]", ["{USD}", "{USD,USDT}", "{{USDT}}", "{NULL}"]),
        ("short_code[]", ["{USD}", "{USDT}", "{XXX}"]),
        ("flags[]", ["{101}", "{1}", "{1011}"]),
        ("days[]", ["{1}", "{\"1 02:03\"}"]),
        ("code_list", ["{USD}", "{USDT}"]),
        ("codes[]", ["{\"{USD}\"}", "{\"{USDT}\"}"]),
        ("labelled", ["(USD,1)", "(USDT,1)", "(,)", "(US,1 02:03)"]),
        ("varchar(3)", ["USD", "USDT"]),
        ("varchar(3)[]", ["{USD}", "{USDT}"]),
        ("bit(3)[]", ["{1}", "{1011}"]),
        ("interval day", ["1", "1 02:03"]),
    ];

    private readonly Random _random = new(seed);

    /// <summary>The table <c>plain</c> has only its key, and <c>indexed</c> has the same rows.</summary>
    public string CreateSetup() => $"""
        create type pair as (x int, y int); create domain some_pair as pair; create domain tiny as int check (value < 9);
        create domain code as varchar(3); create domain short_code as code check (value <> 'XXX'); create domain padded as char(3);
        create domain flags as bit(3); create domain few_flags as varbit(3); create domain price as numeric(4, 2) check (value >= 0);
        create domain days as interval day; create domain moment as timestamp(0); create domain codes as varchar(3)[];
        create domain code_list as code[]; create type labelled as (c code, d days);
        create table plain (id int primary key, a int, b int, small tiny, n numeric, t text, j jsonb, p pair, q some_pair);
        insert into plain values {string.Join(", ", Enumerable.Range(1, 60).Select(id =>
            $"({id}, {string.Join(", ", ((int[])[0, 0, 0, 2, 3, 4, 5, 5]).Select(kind => Constant(kind, isTyped: true)))})"))};
        create table indexed (like plain including all); insert into indexed select * from plain;
        create index on indexed (a, b); create index on indexed (b desc, a nulls first); create index on indexed (n, t);
        create index on indexed (p); create index on indexed (q, a); create index on indexed (j); create index on indexed ((j -> 'k'), a);
        create index on indexed (t) where (a, b) between (1, 2) and (3, 1);
        create table pairs as select a as x, b as y from plain where id <= 6
        """;

    /// <summary>Returns a statement, and the text of its untyped parameter if it has one.</summary>
    public (string Statement, string? Parameter) Next() => _random.Next(20) switch
    {
        < 4 => ($"select id, {Condition()} from plain order by id", null),
        < 8 => ($"select id from indexed where {Condition()}{Pick("", "", $" and {Condition()}")} order by id", null),
        8 => ($"select id from indexed where {Condition()} order by {Pick("a, b", "b desc, a nulls first", "p", "j", "j -> 'k', a")}, id "
            + "limit 9", null),
        < 15 => ($"select ({Calculation()})::text", null),
        < 18 => Conversion(),
        18 => (Window(), null),
        _ => (Path(), null),
    };

    private string Pick(params string[] choices) => choices[_random.Next(choices.Length)];

    private string Constant(int kind, bool isTyped) =>
        (_random.Next(5) == 0 ? "null" : $"'{Pick(s_fields[kind].Values)}'") + (isTyped ? $"::{s_fields[kind].Type}" : "");

    private string Condition()
    {
        // Composite values compare only if their fields have the same types. Constructors of integers can be mixed with them.
        bool isPair = _random.Next(2) == 0;
        int[] kinds = isPair ? [0, 0] : [.. Enumerable.Range(0, _random.Next(1, 4)).Select(_ => _random.Next(s_fields.Length))];
        (string not, string symbol) = (Pick("", "not "), Pick(s_operators));
        string condition = _random.Next(isPair ? 15 : 9) switch
        {
            0 => $"{Left()} {symbol} {Right()}",
            1 or 2 => $"{Left()} {not}between {Pick("", "symmetric ")}{Right()} and {Right()}",
            3 => $"{Left()} {not}in ({string.Join(", ", Enumerable.Range(0, _random.Next(1, 5)).Select(_ => Right()))})",
            4 => $"{Left()} is {not}distinct from {Right()}",
            5 => $"{Left()} is {not}null",
            6 => $"row({Fields(4)}) {Pick($"{not}in", $"{symbol} any", $"{symbol} all")} "
                + $"(select {Fields(4)} from plain where id {Pick("< 0", "= 3", "< 5", "> 50")})",
            7 => $"row({Fields(4)}) {Pick(symbol, $"{not}between {Right()} and")} "
                + $"(select {Fields(4)} from plain where id = {Pick("0", "7")})",
            8 => $"({Day()}, {Day()}) overlaps ({Day()}, {Pick(Day(), "b * interval '1 day'")})",
            9 => $"case {Left()} when {Right()} then true when {Right()} then false end",
            10 => $"nullif({Left()}, {Right()}) is {not}distinct from null",
            11 => $"{Left()} {symbol} {Pick("any", "all")} (array[{Composite()}, {Composite()}])",
            12 => $"{Pick("greatest", "least", "coalesce")}({Composite()}, {Composite()}) {symbol} {Right()}",
            13 => $"exists (select from pairs where row(pairs.*) {Pick(symbol, $"is {not}distinct from")} {Left()})",
            _ => $"exists (select from pairs where x = a and row(pairs.*) {not}in (select b, small from plain where id < 4))",
        };
        return Pick("({0})", "({0})", "({0})", "(not ({0}))", "(({0}) is not true)").Replace("{0}", condition, StringComparison.Ordinal);

        string Left() => isPair && _random.Next(4) == 0 ? Composite() : $"row({Fields(4)})";

        string Right() => isPair && _random.Next(4) == 0 ? Composite() : $"row({Fields(1)})";

        string Composite() => Pick("p", "q::pair", Constant(5, isTyped: true), $"row({Fields(2)})::pair");

        string Fields(int columnsInFive) => string.Join(", ",
            kinds.Select(kind => _random.Next(5) < columnsInFive ? Pick(s_fields[kind].Columns) : Constant(kind, isTyped: true)));

        string Day() => $"date '2030-01-01' + {Pick("a", "b", Constant(0, isTyped: true))}";
    }

    private string Number() => _random.Next(3) > 0 ? $"'{Pick(s_numbers)}'::numeric"
        : FormattableString.Invariant($"{_random.NextInt64(-999, 1L << _random.Next(2, 60))}e{_random.Next(-20, 3)}::numeric");

    private string Calculation()
    {
        string integer = Pick("int2", "int4", "int8"), real = Pick("float4", "float8");
        return _random.Next(12) switch
        {
            // Version 16 has changed the scale of a whole power.
            < 3 when version >= 16 => $"power({Number()}, {Pick(Number(), $"{_random.Next(-40, 40)}")})",
            < 4 => $"{Number()} ^ {Pick("0.5", "-0.5", "1.5", "0.25", "-2.5", "0.3333", "'Infinity'", "'-Infinity'", "100000000001")}",
            4 or 5 => $"{Pick("exp", "ln", "log", "sqrt", "ceil", "floor", "round", "trunc", "sign", "trim_scale")}({Number()})",
            6 => $"{Pick("log", "div", "mod", "gcd", "lcm")}({Number()}, {Number()})",
            7 => $"{Number()} {Pick("/", "/", "*", "%", "+", "-")} {Number()}",
            8 => $"{Pick("round", "trunc")}({Number()}, {_random.Next(-25, 45)})",
            9 => $"{Number()}::"
                + Pick(integer, real, $"{real}::numeric", $"{real}::{integer}", "numeric(5, 2)", "numeric(20, -3)", "money"),
            10 => $"{Number()}::{Pick(integer, real)} {Pick("+", "-", "*", "/", "<", "=")} {Number()}::{Pick(integer, real, "numeric")}",
            _ => $"select {Pick("avg", "sum", "var_samp", "var_pop", "stddev_samp", "stddev_pop")}(x) "
                + $"from (values ({Number()}), ({Number()}), (null), ({Number()})) v (x)",
        };
    }

    private (string, string?) Conversion()
    {
        (string type, string[] texts) = s_domains[_random.Next(s_domains.Length)];
        string text = Pick(texts), name = $"s{_random.Next()}";
        return _random.Next(7) switch
        {
            0 => ($"select '{text}'::{type}::text", null),
            1 => ($"select '{text}'::text::{type}::text", null),
            2 => ($"prepare {name} as select $1::{type}::text; execute {name} ('{text}')", null),
            3 => ($"select coalesce($1, null::{type})::text", text),
            4 => ($"select row($1::{type}, $1)::text", text),
            _ => ($"select $1::{type}::text", text),
        };
    }

    private string Window()
    {
        string count = Pick("a", "b", "a + b", "id", "small - 1", "2");
        string call = Pick($"ntile({count})", $"nth_value(id, {count})", $"lag(id, {count})", $"lead(id, {count} - 2, -id)");
        return $"select id, {call} over ({Pick("", "partition by t ", "partition by p ")}order by id {Pick("asc", "desc")}) "
            + "from plain order by id";
    }

    private string Path()
    {
        const string Document = """'{"k": [0, [1, 2], {"1": 3, " 1": 4}]}'""";
        string[] steps = ["'k'", Step(), .. _random.Next(2) == 0 ? [Step()] : (string[])[]];
        string path = $"array[{string.Join(", ", steps)}]";
        return "select (" + Pick($"{Document}::json #>> {path}", $"{Document}::jsonb #> {path}", $"{Document}::jsonb #>> {path}",
            $"{Document}::jsonb #- {path}", $"jsonb_set({Document}, {path}, '9')", $"jsonb_insert({Document}, {path}, '9')",
            $"jsonb_extract_path({Document}, variadic {path})", $"({Document}::jsonb)[{string.Join("][", steps)}]") + ")::text";

        string Step() => $"E'{Pick("1", " 1", "\\t2", "1 ", "+1", " -1", "- 1", "01", "", " ", "1.0", "-0", "-4", "4294967297")}'";
    }
}
