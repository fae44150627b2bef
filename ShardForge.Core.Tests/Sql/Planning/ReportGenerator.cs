namespace ShardForge.Tests.Sql.Planning;

/// <summary>
/// Generates analytical queries with nested joins, unions, grouping and windows, over tables that are large enough for pushdown. Every
/// query returns the columns k, j, n, s and t, so any query can replace a table in another.
/// </summary>
internal sealed class ReportGenerator(int seed)
{
    private const string Columns = "k, j, n, s, t";

    private static readonly (string Name, int Rows, string Index)[] s_tables = [("a", 2_400, "k"), ("b", 1_200, "j, k"), ("c", 40, "t")];

    private readonly Random _random = new(seed);
    private readonly List<string> _shared = [];
    private int _nameCount;

    public static IEnumerable<string> Setup => s_tables.SelectMany(static table => (string[])[
        $"create table {table.Name} (id int primary key, k int, j bigint, n numeric(8, 2), s varchar(20), t timestamptz, o jsonb)",
        $"""
        insert into {table.Name} select i, nullif(i * 7 % {table.Rows / 2}, 3), nullif(i * 13 % 11, 5),
            case when i % 17 > 0 then i % 97 / 4.0 end,
            case when i % 19 > 0 then (array['ab', 'abcdefghij', 'ä', '', '€x', 'abcdefghik'])[1 + i % 6] || i % 23 end,
            timestamptz '2024-03-01Z' + i % 211 * interval '5 hours', jsonb_build_object('a', i % 5, 'bc', array['x,"', 'y' || i % 3])
        from generate_series(1, {table.Rows}) i
        """,
        $"create index on {table.Name} ({table.Index})",
        $"analyze {table.Name}"]).Append("set time zone 'America/New_York'");

    public string Next()
    {
        _shared.Clear();
        string with = "";
        if (_random.Next(3) == 0)
        {
            with = $"with w as {Pick("", "materialized")} (select * from {Relation(1)} x) ";
            _shared.Add("w");
        }

        string rows = $"from {Relation(1 + _random.Next(2))} z";
        return with + Pick($"select count(*) {rows}", $"select j, sum(n), max(s) {rows} group by 1",
            $"select count(distinct k), min(t) {rows}",
            $"select count(*), md5(string_agg(r::text, '' order by r::text)) from (select {Columns} {rows}) r");
    }

    private string Pick(params string[] choices) => choices[_random.Next(choices.Length)];

    private string NewName() => $"x{++_nameCount}";

    private string Table() => _shared.Count > 0 && _random.Next(2) == 0 ? _shared[0]
        : s_tables[_random.Next(s_tables.Length)].Name is var name && _random.Next(5) > 0 ? name
        : $"(select (o ->> 'a')::int * id k, j, n, (o -> 'bc' ->> 0) || s s, t from {name})";

    private string Relation(int depth)
    {
        if (depth == 0)
            return Table();
        (string x, string y) = (NewName(), NewName());
        string from = $"from {Relation(depth - 1)} {x}";
        return _random.Next(12) switch
        {
            0 => $"(select * {from} where {InnerQuery(x)})",
            1 => $"(select {Columns} {from} {Pick("union all", "union", "except")} "
                + $"select {Columns} from {Table()} {y} where {Condition(y)})",
            2 or 3 => $"(select k, j, {Number()}::numeric(20, 2) n, {Pick("min(s)", "left(string_agg(distinct s, ''), 12)")} s, "
                + $"max(t) t {from} group by {Pick("k, j", "rollup (j, k)", "k, j, t::date")})",
            4 => $"(select distinct k - k % 3 k, j, n, left(s, 2) s, date_trunc('week', t) t {from})",
            5 => $"(select distinct on (k) {Columns} {from} order by k, {Pick("n desc, s, j, t", "s desc nulls last, t, n, j")})",
            6 => "(select k, rank() over w j, sum(n) over (partition by j) n, min(s) over w s, t "
                + $"{from} window w as (partition by j order by {Pick("n", "s desc", "t, k")}))",
            7 => $"(select k, (select count(*) from c {y} where {y}.j = {x}.j and {y}.n < {x}.n) j, n, s, t {from})",
            _ => Join(from, x, y),
        };
    }

    private string Number() =>
        Pick("sum(n)", "avg(n)", "count(distinct s)", "sum(distinct n)", "percentile_disc(0.5) within group (order by n)");

    private string Join(string from, string x, string y)
    {
        IEnumerable<string> shown = Columns.Split(", ").Select(name => $"{Pick($"{x}.{name}", $"{y}.{name}")} {name}");
        return $"(select {string.Join(", ", shown)} {from} {Pick("", "", "left", "right", "full")} join {Table()} {y} "
            + $"on {Pick($"{x}.k = {y}.k", $"{x}.k = {y}.k and {x}.j = {y}.j", $"{x}.k + 1 = {y}.k", $"{x}.t = {y}.t and {x}.s = {y}.s")} "
            + $"and {Pick("true", Condition(y), $"{x}.n <= {y}.n")} "
            + $"where {Pick("true", Condition(y), $"({Condition(x)} and {Condition(y)}) or ({Condition(x)} and {Condition(y)})")})";
    }

    private string InnerQuery(string x)
    {
        string y = NewName(), rows = $"from c {y} where {y}.{Pick($"k = {x}.k", $"j = {x}.j", $"s = {x}.s")}";
        return Pick($"exists (select * {rows} and {Condition(y)})", $"not exists (select * {rows})", $"{x}.n >= (select avg(n) {rows})",
            $"{x}.k in (select k from {Table()} {y} where {Condition(y)})", $"{x}.n > all (select n {rows})");
    }

    private string Condition(string x) => Pick(
        $"{x}.j < {_random.Next(11)}", $"{x}.k % 3 = 1", $"{x}.n > {_random.Next(24)}", $"{x}.k is null",
        $"{x}.s like 'ab%'", $"{x}.t > timestamptz '2024-03-08' + interval '{_random.Next(30)} days'", $"{x}.t::date = '2024-03-10'",
        $"{x}.t < now() - interval '1 day'", $"{x}.j in (1, 2, 3)", $"{x}.k < {_random.Next(200)}");
}
