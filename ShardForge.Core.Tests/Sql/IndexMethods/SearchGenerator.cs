namespace ShardForge.Tests.Sql.IndexMethods;

/// <summary>Generates rows and conditions for a table with inverted indexes, from few enough words that the conditions find rows.</summary>
[System.Diagnostics.CodeAnalysis.SuppressMessage("Security", "CA5394", Justification = "A seed has to repeat the run.")]
internal sealed class SearchGenerator(int seed)
{
    public const string Table = """
        create extension pg_trgm; create extension btree_gin;
        create table t (id int primary key, n int, tags text[], doc jsonb, name text, span numrange, days int8range, ip inet,
            words tsvector)
        """;

    public static readonly string[] Indexes =
    [
        "gin (tags, n)", "gin (doc)", "gin ((doc -> 'a') jsonb_path_ops)", "gin (name gin_trgm_ops)", "gist (span)", "spgist (days)",
        "gist (ip inet_ops) where n > 2", "gin (words)", "gist (to_tsvector('simple', name))",
    ];

    private static readonly string[] s_words = ["a", "b", "ab", "abc", "Abd", "bcd", "cab", "éa", "Éab", "x1", "abcab", new('w', 130)];

    private static readonly string[] s_patterns =
        ["^", "$", ".", ".*", "[ab]", "[^a]", " ", "\\s", "\\y", "\\m", "\\Y", "c?", "b+", "(ab){2}", "(?=a)", "(ab|c)", "(b cd|)", "\\d"];

    private readonly Random _random = new(seed);

    public int Next(int count) => _random.Next(count);

    public string Row(int id) => $"({id}, {Next(10)}, {OrNull(Tags())}, {OrNull($"'{Json(depth: 2)}'")}, {OrNull($"'{Name()}'")}, "
        + $"{OrNull(Span("numrange"))}, {OrNull(Span("int8range"))}, {OrNull(Network())}, {OrNull(Vector())})";

    public string Change(int rows) => Next(7) switch
    {
        0 => $"delete from t where id % 97 = {Next(97)} and {Condition()}",
        1 => $"update t set tags = {Tags()}, name = name || ' {Word()}' where id % 41 = {Next(41)}",
        2 => $"update t set doc = '{Json(depth: 2)}', n = {Next(10)} where id % 7 = {Next(7)} and {Condition()}",
        3 => $"update t set id = id + {rows} where id = {Next(rows)} and not exists (select from t u where u.id = t.id + {rows})",
        4 => $"update t set span = {Span("numrange")}, ip = {Network()}, words = {Vector()} where id = {Next(rows)}",
        _ => $"insert into t values {Row(Next(rows))}, {Row(Next(rows))} on conflict do nothing",
    };

    public string Condition() => Next(8) switch
    {
        0 => $"({Simple()} and {Simple()})",
        1 => $"({Simple()} or {Simple()})",
        _ => Simple(),
    };

    public string Rank() => $"{Pick("ts_rank", "ts_rank_cd")}(words, '{Query(depth: 1)}', {Pick("0", "0", "32", "2")})";

    private string Simple() => Next(21) switch
    {
        0 or 1 => $"tags {Pick("@>", "&&", "<@", "=")} {Tags()}",
        2 => $"(tags && {Tags()} and n {Pick("=", "between 3 and")} {Next(10)})",
        3 => $"doc @> '{Json(depth: 2)}'",
        4 => $"doc -> 'a' @> '{Json(depth: 1)}'",
        5 => Next(2) == 0 ? $"doc ? '{Word()}'" : $"doc {Pick("?|", "?&")} {Tags()}",
        6 => $"doc @? '{Pick("", "strict ")}{Path("$")} ? ({Predicate("@")})'",
        7 => $"doc @@ '{Predicate("$")}'",
        8 or 9 => $"name {Pick("like", "ilike")} '{Some(4, () => Pick("%", "%", "_", " ", "\\-", Word(), Word()), "")}'",
        10 or 11 => $"name {Pick("~", "~*")} '{Some(4, () => Next(2) == 0 ? Word() : Pick(s_patterns), "")}'",
        12 => Next(2) == 0 ? $"name {Pick("%", "%>", "%>>", "=")} '{Name()}'" : $"'{Word()}' {Pick("<%", "<<%")} name",
        13 => $"span {Pick("&&", "@>", "<@", "-|-", "=")} {Span("numrange")}",
        14 => Next(2) == 0 ? $"days {Pick("&&", "@>", "<@", "-|-")} {Span("int8range")}" : $"{Bound()}::int8 <@ days",
        15 => $"(ip {Pick("<<", "<<=", ">>", ">>=", "&&", "=")} {Network()} and n > 2)",
        16 or 17 or 18 => $"words @@ '{Query(depth: 2)}'",
        19 => $"to_tsvector('simple', name) @@ to_tsquery('simple', '{Query(depth: 1)}')",
        _ => $"name ilike any (array['%{Word()}%', '{Word()} %'])",
    };

    private string Query(int depth) => Next(depth == 0 ? 1 : 6) switch
    {
        0 or 1 => Word() + Pick("", "", "", "", ":*", ":A"),
        2 => $"!({Query(depth - 1)})",
        _ => $"({Query(depth - 1)} {Pick("&", "|", "<->", "<2>")} {Query(depth - 1)})",
    };

    private string Vector() => $"'{Some(8, () => Word() + Pick("", ":1", ":2,5A", ":3B", ":4"), " ")}'::tsvector";

    private string Predicate(string root) => Next(6) switch
    {
        0 => $"({Predicate(root)} {Pick("&&", "||")} {Predicate(root)})",
        1 => $"!({Predicate(root)})",
        2 => $"exists ({Path(root)} ? (@ == {Scalar()}))",
        _ => $"{Path(root)} {Pick("==", "==", "!=")} {Scalar()}",
    };

    private string Path(string root) => root + Some(2, () => Pick(".a", ".a", ".b", "[*]", "[0]", ".*", ".**"), "");

    private string Json(int depth) => Next(depth == 0 ? 1 : 4) switch
    {
        0 => Scalar(),
        1 => $"[{Some(2, () => Json(depth - 1), ", ")}]",
        _ => $"{{{Some(2, () => $"\"{Pick("a", "b")}\": {Json(depth - 1)}", ", ")}}}",
    };

    private string Scalar() => Pick("1", "1.0", "2", "null", "true", "\"a\"", "\"1\"");

    private string Tags() => $"array[{Some(3, () => Next(12) == 0 ? "null" : $"'{Word()}'", ", ")}]::text[]";

    private string Name() => Some(3, Word, Pick(" ", "-", ""));

    private string Word() => Next(8) == 0 ? Pick(s_words) + Next(3) : Pick(s_words);

    private long Bound() => (Next(41) - 20) * (1L << (9 * Next(4)));

    private string Span(string type)
    {
        (long one, long other) = (Bound(), Next(2) == 0 ? Bound() : 0);
        return $"{type}({OrNull($"{Math.Min(one, other)}")}, {OrNull($"{Math.Max(one, other)}")}, '{Pick("[)", "[]", "(]")}')";
    }

    private string Network() =>
        Next(4) == 0 ? $"inet '2001:{Next(2)}::{Next(3)}/{16 * Next(9)}'" : $"inet '10.{Next(3)}.{Next(3)}.1/{8 * Next(5)}'";

    private string OrNull(string value) => Next(12) == 0 ? "null" : value;

    private string Some(int countMax, Func<string> make, string separator) =>
        string.Join(separator, Enumerable.Range(0, Next(countMax + 1)).Select(_ => make()));

    private string Pick(params string[] choices) => choices[Next(choices.Length)];
}
