using System.Data.Common;
using ShardForge.Sql.Types;

namespace ShardForge.Tests.Simulation;

/// <summary>Writes, queries and DDL on a <see cref="RandomSchema"/>. No index, pruning or fast path may change an answer.</summary>
/// <remarks>
/// Each query runs again in the same snapshot, on a materialized copy of the table and without fast paths. The final check of all tables
/// covers the indexes and constraints.
/// </remarks>
internal sealed class SchemaWorkload(Dice dice) : Workload
{
    private const CallKind Kind = CallKind.Writes | CallKind.MayConflict | CallKind.MayDeadlock | CallKind.MayViolateConstraint;
    private const string Copies = "with things as materialized (select * from things), odds as materialized (select * from odds)";

    private readonly RandomSchema _schema = new(dice.Split());
    private string? _ddl;

    public override IEnumerable<Func<Client, Task>> Roles => [WriteAsync, QueryAsync, MigrateAsync];

    public override async Task PrepareAsync(ShardForgeCluster db, ISqlSession sql)
    {
        _ddl ??= string.Join(";\n", _schema.Create(await HasIcuAsync(sql)));
        Report.Detail(_ddl);
        if (await sql.NumberAsync("select 1 from pg_class where relname = 'things'") is null)
            await sql.QueryAsync(_ddl);
        for (int batch = 0; batch < 3; batch++)
        {
            try
            {
                await sql.QueryAsync($"{_schema.Insert(10)} on conflict do nothing");
            }
            catch (DbException error) when (error.SqlState is "55000" or ['2', '3', ..])
            {
                // A deferrable constraint cannot be the arbiter of "on conflict", so the clients have to fill this table.
            }
        }
    }

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        await sql.QueryAsync("begin isolation level repeatable read");
        for (int left = 10; left > 0; left--)
            await CompareAsync(sql, _schema.AnyQuery());
        await sql.QueryAsync("commit");
        await CheckTriggerAsync(sql);
    }

    private static async Task<bool> HasIcuAsync(ISqlSession sql)
    {
        try
        {
            return await sql.NumberAsync("select 1 where 'a' < 'B' collate \"und-x-icu\"") == 1;
        }
        catch (DbException error) when (error.SqlState is "0A000" or "42704")
        {
            return false;
        }
    }

    private static async Task CompareAsync(ISqlSession sql, string query)
    {
        string[] found = [.. (await sql.QueryAsync(query)).Select(Show)];
        await SwitchFastPathsAsync(sql, "off");
        string[] due = [.. (await sql.QueryAsync($"{Copies} {query}")).Select(Show)];
        await SwitchFastPathsAsync(sql, "on");
        if (!found.SequenceEqual(due, StringComparer.Ordinal))
            Report.Fail($"'{query}' returns {string.Join(' ', found)}, but without indexes and fast paths {string.Join(' ', due)}.");

        static string Show(string?[] row) => $"({string.Join('|', row.Select(static value => value ?? "null"))})";
    }

    private static Task SwitchFastPathsAsync(ISqlSession sql, string state) =>
        sql.QueryAsync(string.Join(';', FastPathNames.All.Select(path => $"set local {FastPathNames.SettingOf(path)} = {state}")));

    // This needs a statement of its own, because a table that is rewritten looks empty to an older snapshot.
    private async Task CheckTriggerAsync(ISqlSession sql)
    {
        List<string?[]> sums = await sql.QueryAsync("""
            select count(*), coalesce(sum(total), 0) from things
            union all select coalesce(sum(count), 0), coalesce(sum(sum), 0) from deltas
            """);
        if (_schema.HasTrigger && !sums[0].SequenceEqual(sums[1], StringComparer.Ordinal))
            Report.Fail($"The things add up to {string.Join(' ', sums[0])}, but their trigger has seen {string.Join(' ', sums[1])}.");
    }

    private Task WriteAsync(Client client)
    {
        string text = string.Join("; ", Enumerable.Range(0, dice.Pick(1, 1, 3))
            .Select(_ => dice.OneIn(6) ? _schema.AnyLock() : _schema.AnyWrite()));
        if (dice.OneIn(2))
            return client.SqlAsync($"runs {text}", Kind, sql => sql.QueryAsync(text));

        // Others wait for this transaction, and then find their rows changed, moved or gone.
        text = $"begin isolation level {dice.Pick("read committed", "read committed", "repeatable read")}; {text}";
        string last = _schema.AnyWrite();
        return client.SqlAsync($"runs {text}; {last}", Kind, async sql =>
        {
            await sql.QueryAsync(text);
            await Task.Delay(dice.AnyScale(1, 60));
            await sql.QueryAsync($"{last}; commit");
        });
    }

    private Task MigrateAsync(Client client)
    {
        string text = _schema.AnyMigration();
        return dice.OneIn(8) ? client.SqlAsync($"runs {text}", Kind, sql => sql.QueryAsync(text)) : Task.CompletedTask;
    }

    private Task QueryAsync(Client client)
    {
        string begin = $"begin isolation level {dice.Pick("repeatable read", "repeatable read", "serializable")}";
        string start =
            dice.Pick(begin, begin, $"{begin}; {_schema.AnyWrite()}", $"{begin}; savepoint s; {_schema.AnyWrite()}; rollback to s");
        string[] queries = [_schema.AnyQuery(), _schema.AnyQuery()];
        return client.SqlAsync($"runs {start}; {string.Join("; ", queries)}", Kind, async sql =>
        {
            await sql.QueryAsync(start);
            await CompareAsync(sql, queries[0]);
            if (dice.OneIn(4))
                await client.LingerAsync();
            await CompareAsync(sql, queries[1]);
            await sql.QueryAsync("commit");
            if (dice.OneIn(5))
                await CheckTriggerAsync(sql);
        });
    }
}
