namespace ShardForge.Tests.Sql.Planning;

/// <summary>Generates statements that give the planner choices: join chains, correlated subqueries, views, indexes and DML.</summary>
/// <remarks>Every table and subquery has the columns id, j, k (integers), s (text) and m (an enum).</remarks>
internal sealed class JoinGenerator(int seed)
{
    private readonly Random _random = new(seed);
    private int _names;

    public static string[] Setup { get; } =
    [
        "create type mood as enum ('sad', 'ok', 'glad')",
        "create table p (id int primary key, j int, k bigint, s text, m mood)",
        "create table q (id int, j int, k bigint, s text, m mood, primary key (j, id))",
        "create table r (id int unique, j int, k bigint, s text, m mood)",
        "insert into p select i, nullif(i * 7 % 61, 3), nullif(i * 5 % 47, 0), 'S' || i % 23, (enum_range(null::mood))[i % 4] "
            + "from generate_series(1, 110) i",
        "insert into q select id, id * 3 % 17, j, lower(s), m from p where id % 3 = 0",
        "insert into r select id, k, j % 5, s, m from p where id < 10",
        "create index on p (j)", "create index on p (k desc, j) where m = 'ok'", "create index on p (lower(s))",
        "create index on p (m, k nulls first)", "create index on q (s) include (k)", "create index on q ((id + 1))",
        "create view v as select p.id, q.j, coalesce(q.k, 1) as k, p.s, q.m from p left join q on q.id = p.j",
        "analyze p",
    ];

    /// <summary>Returns statements to run in order. Together they leave the tables unchanged.</summary>
    public string[] Next()
    {
        string table = Pick("p", "q", "r");
        return _random.Next(12) switch
        {
            0 => ["begin", Change(table), $"select * from {table} t where {Test("t")} or t.id > 200", "rollback"],
            1 => [$"select id, k from {table} t where {Condition(["t"], 1)} order by {Order("t")} limit {Number()}"],
            2 => [$"select min({Column("t")}), max({Column("t")}) from {table} t where {Test("t")}"],
            _ => [Select([], 0)],
        };
    }

    private string Change(string table) => _random.Next(4) switch
    {
        0 => $"update {table} t set k = {Column("t")}, m = 'ok' where {Condition(["t"], 1)}",
        1 => $"delete from {table} t using {Source([], 1)} u where {Equality("t", "u")} and {Test("u")}",
        _ => $"merge into {table} t using {Pick("p", "q", "r")} u on {Column("t")} = u.id when matched and {Condition(["t", "u"], 1)} then "
            + $"{Pick("delete", "do nothing", "update set s = u.s")} when matched and {Test("u")} then update set k = u.j, m = u.m "
            + $"when not matched and {Test("u")} then insert values (u.id + 200, 1, u.k, default, 'ok')",
    };

    private string Select(string[] outer, int depth)
    {
        List<string> names = [$"t{_names++}"];
        string from = $"{Source([], depth)} {names[0]}";
        for (int left = _random.Next(depth == 0 ? 4 : 2); left > 0; left--)
        {
            (string name, string kind) = ($"t{_names++}", Pick("", "", "left", "left", "right", "full"));
            string more = kind != "full" && _random.Next(3) == 0 ? $" and {Condition([.. names, name], depth + 1)}" : "";
            from += $" {kind} join {Source(kind is "" or "left" ? [.. names] : [], depth)} {name} on {Equality(name, Any())}{more}";
            names.Add(name);
        }

        string where = outer.Length > 0 ? Equality(Any(), Pick(outer)) : "true";
        for (int left = _random.Next(3); left > 0; left--)
            where += $" and {Condition([.. names, .. outer], depth)}";
        string k = depth == 0 && _random.Next(6) == 0 ? $"(select max(k) from ({Select([.. names], 2)}) x)" : $"{Any()}.k";
        return $"select {Any()}.id, {Any()}.j, {k} as k, {Any()}.s, {Any()}.m from {from} where {where}";

        string Any() => names[_random.Next(names.Count)];
    }

    private string Source(string[] beside, int depth)
    {
        string table = Pick("p", "q", "r", "q", "r", "v");
        return (depth > 1 ? -1 : _random.Next(20)) switch
        {
            0 => $"({Select([], depth + 1)})",
            1 => $"lateral ({Select(beside, depth + 1)})",
            2 => $"(select min(id) as id, j, count(*) as k, max(s) as s, m from {table} group by j, m)",
            3 => $"(select * from {table} {Pick("union", "union all", "except")} select * from r)",
            4 => $"(select id, j, id + rank() over (partition by j order by id) as k, s, m from {table})",
            5 => $"(select distinct on (j) * from {table} order by j, id)",
            6 => $"(with w as (select * from {table}) select x.* from w x join w y on {Equality("x", "y")})",
            7 when beside.Length > 0 =>
                $"lateral (select * from {table} x where {Equality("x", Pick(beside))} order by {Order("x")} limit 2)",
            _ => table,
        };
    }

    private string Condition(string[] names, int depth) => _random.Next(depth > 1 ? 5 : 10) switch
    {
        0 => $"({Condition(names, depth + 1)} or {Test(Pick(names))})",
        1 => $"{Column(Pick(names))} {Pick("=", "<", "<>", ">=")} {Column(Pick(names))}",
        5 or 6 => $"{Pick("", "not ")}exists ({Select(names, depth + 1)})",
        7 => $"{Column(Pick(names))} {Pick("in", "in", "not in")} (select {Column("x")} from ({Select([], 2)}) x)",
        8 => $"{Column(Pick(names))} {Pick("=", ">")} (select min(id) from ({Select(_random.Next(2) == 0 ? names : [], 2)}) x)",
        9 => $"({Column(Pick(names))}, {Pick(names)}.m) {Pick("in", "not in")} "
            + $"(select j, m from q x where {Condition(["x", .. names], 2)})",
        _ => Test(Pick(names)),
    };

    private string Test(string name) => Pick(
        $"{Column(name)} {Pick("=", "<", ">", ">=", "<>")} {Number()}", $"{Column(name)} > {Number()}",
        $"{Column(name)} is {Pick("", "not ")}null", $"{Column(name)} in ({Number()}, {Number()}, 3, 6)",
        $"{Column(name)} between {Number()} and 40", $"{name}.m {Pick("=", "=", "<", ">=")} 'ok'", $"lower({name}.s) = 's{Number()}'",
        $"{name}.s like '{Pick("s1%", "S_", "s%")}'", $"({name}.j, {name}.id) > ({Number()}, 30)", $"coalesce({Column(name)}, 0) < 9");

    private string Order(string name) => $"{Column(name)} {Pick("", "desc", "nulls first")}, id {Pick("", "desc")}";

    private string Equality(string left, string right) => $"{Column(left)} = {Column(right)}";

    private string Column(string name) => $"{name}.{Pick("id", "id", "j", "j", "k", "id + 1")}";

    private int Number() => _random.Next(16);

    private string Pick(params string[] choices) => choices[_random.Next(choices.Length)];
}
