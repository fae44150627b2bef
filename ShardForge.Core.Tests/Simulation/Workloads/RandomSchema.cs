namespace ShardForge.Tests.Simulation;

/// <summary>A table <c>things</c> whose keys, partitions, collation, constraints and indexes come from the seed, and SQL for it.</summary>
/// <remarks>All values come from small sets, so that conditions match some rows and constraints are violated now and then.</remarks>
internal sealed class RandomSchema
{
    private static readonly string[] s_names = ["ann", "Ann", "ANN", "bob", "Zoe", "ärne", "zoe", "b", ""];
    private static readonly string[] s_words = ["kettle", "teapot", "settle", "spoon", "Kettles", "pot"];

    private static readonly string[] s_indexes =
    [
        "(a)", "(a desc nulls last, b)", "(b, a) include (name)", "(name)", "(name collate \"C\" desc)", "(lower(note))", "(total)",
        "(b) where a > 3", "((a + b)) where b is not null", "(note text_pattern_ops)", "(kind, id)", "((doc ->> 'word'))", "(price)",
        "using hash (a)", "using brin (b)", "using gin (tags)", "using gin (tags) where a < 5", "using gin (doc)",
        "using gin (doc jsonb_path_ops)", "using gin (words)", "using gin (note gin_trgm_ops)", "using gin (a, tags)",
        "using gist (span)", "using gist (a, span)", "using gist (note gist_trgm_ops)", "using spgist (address)",
        "using gin (pairs)", "using gist (level)", "using gin (price)", "using gin ((doc -> 'k0'))",
        "(odd)", "(odd desc nulls last, a)", "(odd) include (name)", "(a, odd)", "using hash (odd)",
    ];

    private readonly Dice _dice;
    private readonly int _ids;
    private readonly string _partitioning, _key;
    private readonly (string Name, string Values) _odd;

    // The words of the indexes that have been asked for, among which are their columns.
    private readonly List<string> _indexed = [];

    public RandomSchema(Dice dice)
    {
        (_dice, _partitioning) = (dice, dice.Pick("", "", "", "hash (id)", "range (kind)", "list (kind)"));
        (_odd, _ids) = (dice.Pick(RandomTypes.All), dice.Pick(12, 60));
        _key = _partitioning.EndsWith("(kind)", StringComparison.Ordinal) ? "kind, id" : dice.Pick("id", "id", "id, kind");
    }

    private string Word => _dice.Pick(s_words);

    private string Name => $"'{_dice.Pick(s_names)}'";

    private string Odd => $"'{_dice.Pick(_odd.Values.Split('|'))}'::{_odd.Name}";

    private int Small => _dice.Below(8);

    /// <summary>Returns the DDL. A trigger adds each change to the table <c>deltas</c>, whose sums must be those of the things.</summary>
    public IEnumerable<string> Create(bool hasIcu)
    {
        string name = _dice.OneIn(3) && hasIcu ? _dice.Pick("text collate \"und-x-icu\"", "text collate loose")
            : _dice.Pick("text", "citext", "text collate \"C.utf8\"");
        string deferred = _dice.Pick("", "", " deferrable initially deferred");
        string[] constraints =
        [
            $"foreign key (parent) references sorts on delete {_dice.Pick("cascade", "set null", "no action")} on update cascade{deferred}",
            "check (a + b < 14)", $"unique (name, a, b, {_key})", $"foreign key (total) references totals{deferred}",
            .. _partitioning.Length > 0 ? []
                : new[]
                {
                    $"unique (name, a, b){deferred}", $"exclude using gist (total with =, span with &&){deferred}",
                    $"unique (total, price){deferred}", $"exclude using btree (note with =, kind with =){deferred}",
                },
        ];
        yield return "create extension pg_trgm; create extension btree_gin; create extension btree_gist; create extension citext";
        yield return "create extension if not exists hstore";
        if (hasIcu)
            yield return "create collation loose (provider = icu, locale = 'und-u-ks-level2', deterministic = false)";
        yield return $"{RandomTypes.Definitions}; create table odds (odd {_odd.Name} primary key, n int)";
        yield return "create table sorts (id int primary key); insert into sorts select generate_series(0, 7)";
        yield return "create table totals (id bigint primary key); insert into totals select generate_series(0, 11)";
        yield return $"""
            create table things (
                id int, kind int, a int, b bigint, parent int, name {name}, note text, price numeric, tags int[], doc jsonb, span int4range,
                address inet, body text, odd {_odd.Name}, total bigint generated always as (a + b) stored,
                pairs hstore generated always as (hstore('k' || kind, a::text)) stored,
                level numrange generated always as (numrange(a - 4.5, b + 2)) stored,
                words tsvector generated always as (to_tsvector('simple', note)) stored,
                {string.Join(", ", _dice.Some(constraints, _dice.Pick(0, 1, 2, 3, 5, 8)).Prepend($"primary key ({_key})"))})
            {(_partitioning.Length == 0 ? "" : $"partition by {_partitioning}")}
            """;
        foreach ((int i, string bound) in Bounds().Index())
            yield return $"create table things_{i} partition of things {bound}";
        yield return """
            create table deltas (count int, sum bigint);
            create function note_delta() returns trigger language plpgsql as $$
            begin
                if tg_op <> 'INSERT' then insert into deltas values (-1, -old.total); end if;
                if tg_op <> 'DELETE' then insert into deltas values (1, new.total); end if;
                return null;
            end $$
            """;

        // A trigger keeps a write from the fast paths, so some schemas have none.
        if (HasTrigger = _dice.OneIn(2))
            yield return "create trigger noted after insert or update or delete on things for each row execute function note_delta()";
        for (int left = _dice.Between(1, 10); left > 0; left--)
            yield return AnyIndex();
    }

    public bool HasTrigger { get; private set; }

    public string AnyMigration() => _dice.Below(8) switch
    {
        < 3 => AnyIndex(_partitioning.Length == 0 && _dice.OneIn(2) ? "concurrently " : ""),
        < 5 => $"drop index if exists index_{_dice.Below(s_indexes.Length)}, index_{_dice.Below(s_indexes.Length)}",
        _ => _dice.Pick("analyze things", "reindex table things", "vacuum full things",
            "alter table things add if not exists extra int default 7",
            "alter table things drop if exists extra", $"alter table things alter price type numeric({_dice.Between(6, 9)}, 1)"),
    };

    public string AnyWrite() => _dice.Below(12) switch
    {
        < 3 => $"{Insert(_dice.Pick(1, 1, 3, 12))} on conflict ({_key}) do nothing",
        3 => $"{Insert(1)} on conflict ({_key}) do update set a = excluded.a, tags = excluded.tags, note = excluded.note",
        4 => Insert(1),
        5 or 6 => $"update things set {AnyAssignment()} where id = {_dice.Below(_ids)}",
        7 => $"update things set {AnyAssignment()} where {AnyCondition()} and id % 3 = {Small % 3}",
        8 => $"delete from things where {AnyCondition()} and id % 5 = {Small % 5}",
        9 => $"insert into odds values ({Odd}, {Small}) on conflict (odd) do update set n = excluded.n, odd = excluded.odd",
        10 => _dice.Pick($"delete from odds where odd = {Odd}", $"update odds set odd = {Odd} where n = {Small}",
            "insert into odds select odd, a from things where odd is not null on conflict do nothing"),
        _ => _dice.Pick($"delete from sorts where id = {Small}", "insert into sorts select generate_series(0, 7) on conflict do nothing"),
    };

    public string AnyLock() => $"select from things where {_dice.Pick($"id = {_dice.Below(_ids)}", AnyCondition())} order by id limit 3 " +
        $"for {_dice.Pick("update", "no key update", "share", "key share")} {_dice.Pick("", "skip locked")}";

    public string Insert(int rows) =>
        "insert into things (id, kind, a, b, parent, name, note, price, tags, doc, span, address, odd) values " + string.Join(", ",
            Enumerable.Range(0, rows).Select(_ => $"({_dice.Below(_ids)}, {Small % 3}, {OrNull($"{Small % 7}")}, {OrNull($"{Small}")}, "
                + $"{OrNull($"{Small}")}, {OrNull(Name)}, {OrNull(Note())}, {Small}.5, {OrNull(Tags())}, {OrNull(Doc())}, {Span()}, "
                + $"'10.0.{Small}.{Small}', {OrNull(Odd)})"));

    /// <summary>Returns a query of <c>things</c> whose rows and their order are fully determined.</summary>
    public string AnyQuery()
    {
        string where = _dice.Below(4) switch
        {
            0 => $"{AnyCondition()} and {AnyCondition()}",
            1 => $"({AnyCondition()} or {AnyCondition()})",
            _ => AnyCondition(),
        };
        string order = _dice.Pick("", "a, ", "a desc nulls last, b, ", "b desc, a desc, ", "name, ", "total, ", "price desc, ", "odd, ");
        return _dice.Below(8) switch
        {
            0 => $"select a, count(*), sum(b), max(id) from things where {where} group by a order by a",
            1 => $"select x.id, x.kind, y.id, y.kind from (select * from things where {where}) x join things y "
                + $"on {_dice.Pick("y.id = x.a", "y.a = x.b", "y.tags @> array[x.a]", "y.name = x.name")} order by 1, 2, 3, 4 limit 40",
            2 => $"select id from sorts s where {_dice.Pick("", "not ")}exists (select from things where a = s.id and {where}) order by id",
            3 => $"select count(*), min(a), max(b) from things where {where}",
            4 => $"select odd::text, n from odds o where odd {_dice.Pick("=", "<", ">=")} {Odd} order by o.odd {_dice.Pick("", "desc")}",
            5 => $"select id, kind, t.odd::text, n from (select * from things where {where}) t left join odds using (odd) order by 1, 2",
            _ => $"select id, kind, a, b, name::text, note, total, length(body) from things where {where} "
                + $"order by {order}id, kind{_dice.Pick("", " limit 3")}",
        };
    }

    private string[] Bounds() => _partitioning switch
    {
        "hash (id)" => ["for values with (modulus 2, remainder 0)", "for values with (modulus 2, remainder 1)"],
        "range (kind)" => ["for values from (minvalue) to (1)", "for values from (1) to (2)", "default"],
        "list (kind)" => ["for values in (0, 2)", "for values in (1)"],
        _ => [],
    };

    private string AnyIndex(string how = "")
    {
        int index = _dice.Below(s_indexes.Length);
        _indexed.AddRange(s_indexes[index].Split(' ', '(', ')', ','));
        return $"create index {how}if not exists index_{index} on things {s_indexes[index]}";
    }

    private string OrNull(string value) => _dice.OneIn(8) ? "null" : value;

    private string Note() => $"'{Word} {Word}'";

    private string Tags() => $"array[{string.Join(',', Enumerable.Range(0, _dice.Below(4)).Select(_ => Small))}]::int[]";

    private string Doc() => $$"""'{"word": "{{Word}}", "k{{Small % 3}}": [{{Small}}, {"n": {{Small}}}]}'::jsonb""";

    private string Span() => _dice.Below(200) is var start && start < 5 ? "'empty'::int4range" : $"int4range({start}, {start + Small + 1})";

    private string AnyAssignment() => _dice.Pick(
        $"a = {OrNull($"{Small % 7}")}", $"b = {Small}, name = {Name}", $"note = {Note()}", $"tags = {Tags()}", $"doc = {Doc()}",
        $"span = {Span()}", $"kind = {Small % 3}", $"id = {_dice.Below(_ids)}", $"parent = {Small}", "price = 9 - price",
        $"odd = {Odd}",
        $"body = repeat('x', {_dice.Pick(1, 17_000)})");

    // Most conditions are on a column that has an index.
    private string AnyCondition()
    {
        string[] all = Conditions(), indexed = Array.FindAll(all, each => _indexed.Contains(each.Split(' ')[0]));
        return _dice.Pick(indexed.Length == 0 || _dice.OneIn(3) ? all : indexed);
    }

    private string[] Conditions() =>
    [
        $"pairs @> 'k{Small % 3}=>{Small}'", $"pairs ?| array['k{Small % 3}', null]", $"level @> {Small - 4}.5",
        $"level && numrange(null, {Small - 4})", $"doc ?& array['k{Small % 3}', 'word']", $"doc -> 'k0' @> '[{Small}]'",
        $"note ~* '^{Word[..3]}.*[a-f]\\M'", $"note like '{Word[..2]}_{Word[^1..]}%\\ %'", $"address >>= '10.0.{Small}.{Small}'",
        $"odd = {Odd}", $"odd > {Odd}", $"odd <= {Odd}", $"(odd = {Odd} or odd is null)", $"doc ?| array['k{Small % 3}', 'none']",
        $"doc @@ '$.word == \"{Word}\" && $.k{Small % 3}[*] == {Small}'", $"note %> '{Word}'", $"span -|- int4range(0, {Small * 25})",
        $"a = {Small}", $"a in ({Small}, {Small})", $"a > {Small}", "a is null", $"b between {Small} and {Small + 2}", $"a + b = {Small}",
        $"b = {Small} and a > 3", $"total <= {Small}", $"name = {Name}", $"name >= {Name}", $"name collate \"C\" < {Name}",
        $"price > {Small}",
        $"id = {_dice.Below(_ids)}", $"id < {_dice.Below(_ids)}", $"kind = {Small % 3}", $"kind >= {Small % 3}",
        $"lower(note) = '{Word} {Word}'", $"note like '{Word[..3]}%'", $"note ilike '%{Word[..3]}%'", $"note ~ '({Word}|{Word}) s'",
        $"note % '{Word}'", $"tags @> {Tags()}", $"tags && {Tags()}", $"tags <@ {Tags()}", $"tags = {Tags()}",
        $$"""doc @> '{"word": "{{Word}}"}'""", $"doc ? 'k{Small % 3}'", $"doc @? '$.k{Small % 3}[*] ? (@.n == {Small})'",
        $"doc ->> 'word' = '{Word}'", $"words @@ to_tsquery('simple', '{Word} {_dice.Pick("&", "|", "& !", "<->")} {Word}')",
        $"words @@ to_tsquery('simple', '{Word[..3]}:*')", $"span && int4range({Small * 20}, {(Small * 5) + 150})",
        $"span @> {_dice.Below(200)}",
        $"span <@ int4range(0, {Small * 25})", $"address << '10.0.{Small}.0/24'",
    ];
}
