using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>Commits seeded transactions on the table t, which mix writes with savepoints, staging and DDL that replaces storage.</summary>
internal sealed class RandomCommits(ShardForgeConnection session, int seed, bool isPartitioned)
{
    private readonly Random _random = new(seed);
    private int _serial;

    public string Tables => isPartitioned
        ? "create table t (id int primary key, name text not null, n int, big text) partition by range (id); "
            + "create table a partition of t for values from (0) to (4); create table b (big text, n int, name text not null, "
            + "id int not null); alter table t attach partition b default"
        : "create table t (id int primary key, name text not null unique, n int, big text)";

    /// <summary>The statement that creates the publication p, if some transactions are to hide it and so write no journal.</summary>
    public string? Publication { get; init; }

    /// <summary>Commits a transaction. Returns the statements that have taken effect, and the rows with the length of each text.</summary>
    public async Task<(string Statements, string[] Rows)> NextAsync()
    {
        bool hides = Publication is not null && _random.Next(3) == 0;
        List<string> kept = [];
        await session.RunAsync(hides ? "begin; drop publication p" : "begin");
        for (int steps = _random.Next(1, 5); steps > 0; steps--)
        {
            string text = string.Join("; ", Enumerable.Range(0, _random.Next(1, 3)).Select(_ => Statement()));
            string state = await session.RunAsync($"savepoint s; {text}").StateAsync();
            Assert.That(state, Is.AnyOf("done", "23505"), text);
            if (state == "done" && _random.Next(8) == 0)
                await session.Session.Transaction.Store!.TryStageAsync(default);
            if (state != "done" || _random.Next(5) == 0)
                await session.RunAsync("rollback to s");
            else
                kept.Add(text);
        }

        await session.RunAsync(hides ? $"{Publication}; commit" : "commit");
        string rows = await session.RunAsync("select id, name, n, '(' || length(big) || ')' from t");
        return ($"{(hides ? "hidden: " : "")}{string.Join("; ", kept)}", rows.Split(' ', StringSplitOptions.RemoveEmptyEntries));
    }

    private string Statement()
    {
        (int id, int other, int serial) = (_random.Next(8), _random.Next(8), ++_serial);
        string big = $"repeat('x', {(_random.Next(3) == 0 ? 99_000 : 30) + _random.Next(5_000)})";
        string part = !isPartitioned ? "t" : _random.Next(2) == 0 ? "a" : "b";
        return _random.Next(22) switch
        {
            < 5 => $"insert into t values ({id}, 'a{serial}', 0, {big}), ({(id + 3) % 8}, 'b{serial}', 0, null) on conflict do nothing",
            < 7 => $"insert into t values ({id}, 'c{serial}', 0, null) on conflict (id) do update set n = {serial}",
            < 9 => $"update t set id = {other} where id = {id}",
            < 11 => $"update t set n = {serial} where id >= {id}",
            < 13 => $"update t set big = {big} where id in ({id}, {other})",
            < 15 => $"delete from t where id = {id}",
            < 18 => $"do $$ declare x text; y text; begin select name into x from t where id = {id}; "
                + $"select name into y from t where id = {other}; update t set name = 'd{serial}' where id = {id}; "
                + $"update t set name = x where id = {other} and x is not null; "
                + $"update t set name = y where id = {id} and y <> x and {serial} % 2 = 0; end $$",
            < 20 => $"alter table {part} set (colocation = {_random.Next(2) == 0})",
            20 => $"truncate {(_random.Next(2) == 0 ? "t" : part)}",
            _ => "alter table t alter n type int using n + 0",
        };
    }
}
