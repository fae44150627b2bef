using System.Data;

namespace ShardForge.Tests.Sql.Matrix;

/// <summary>Generates OLTP statements: a few texts with changing parameters, most of which have a fast path.</summary>
/// <remarks>The values are drawn from small ranges, so that duplicates, missing rows, NULLs and failing constraints are common.</remarks>
internal sealed class KeyStatementGenerator(int seed)
{
    private readonly Random _random = new(seed);
    private int _nextId = 100;

    public static string[] Setup { get; } =
    [
        "create table item (id int primary key, code text unique, grp int, n int not null default 0 check (n < 12), "
            + "twice int generated always as (2 * n) stored)",
        "create index on item (grp, id) include (n)",
        "create table owner (id int primary key, name varchar(3))",
        "create table pet (owner int references owner on delete cascade on update cascade, no int, name text, primary key (owner, no))",
        "insert into item select i, 'c' || i, nullif(i % 4, 0), i % 7 from generate_series(1, 10) i",
        "insert into owner select i, 'o' || i from generate_series(1, 8) i",
    ];

    /// <summary>Returns one autocommit statement, or the statements of one transaction.</summary>
    public (string Text, object[] Values)[] Next() => _random.Next(8) > 0 ? [Statement()] :
    [
        (Pick("begin", "begin", "begin", "begin isolation level repeatable read", "begin isolation level serializable"), []),
        .. Enumerable.Range(0, 4).Select(_ => Statement()),
        (Pick("commit", "commit", "rollback"), []),
    ];

    private (string Text, object[] Values) Statement() => _random.Next(20) switch
    {
        0 or 1 => ("select * from item where id = $1", [Number()]),
        2 => ("select code, 12 / n from item where id = $1 and n < $2", [Number(), Number()]),
        3 => ("select id, n from item where code = $1", [Code()]),
        4 => ("select id, n from item where grp = $1 order by id limit $2", [_random.Next(4), Number()]),
        5 => ("select * from item where id > $1 and id < 100 order by id desc limit 4", [Number()]),
        6 => ("select no, name from pet where owner = $1 order by no", [Number()]),
        7 or 8 => ("insert into item (id, code, grp, n) values ($1, $2, $3, $4) returning twice",
            [Number(), Code(), _random.Next(4), Number()]),
        9 => ("insert into item (id, n) values ($1, 1) on conflict (id) do update set n = item.n + 1 returning n", [Number()]),
        10 => ("update item set n = n + $2 - 5 where id = $1", [Number(), Number()]),
        11 => ("update item set code = $2, grp = grp + 1 where id = $1 and n > 1 returning *", [Number(), Code()]),
        12 => ("update item set id = $2 where id = $1", [Number(), Number()]),
        13 => ("delete from item where id = $1 returning code", [Number()]),
        14 => ("insert into pet values ($1, $2, $3)", [Number(), _random.Next(3), Code()]),
        15 => ("insert into owner values ($1, $2)", [Number(), Code()]),
        16 => (Pick("delete from owner where id = $1", "update owner set id = id + 1 where id = $1"), [Number()]),
        17 => ("update item set n = n / 2 where grp = $1", [_random.Next(4)]),
        18 => ($"insert into item (id, code, n) values {string.Join(", ", Enumerable.Range(0, 16).Select(_ => LiteralRow()))}", []),
        _ => ("select count(*), sum(n), min(code), sum(twice * id) from item", []),
    };

    // Now and then a value breaks a constraint, or needs a cast.
    private string LiteralRow() => $"({_nextId++}, {Pick("null", $"'l{_nextId}'")}, "
        + $"{(_random.Next(60) > 0 ? Pick("-1", "007", "3") : Pick("null", "12", "'4'", "2.5", "3000000000"))})";

    private object Number() => _random.Next(25) == 0 ? DbType.Int32 : _random.Next(1, 14);

    private object Code() => _random.Next(10) == 0 ? DbType.String : $"c{_random.Next(1, 20)}{Pick("", "", "", "xx")}";

    private string Pick(params string[] choices) => choices[_random.Next(choices.Length)];
}
