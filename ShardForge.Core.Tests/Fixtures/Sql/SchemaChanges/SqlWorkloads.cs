using System.Collections.Concurrent;
using ShardForge.Sql;
using ShardForge.Testing;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>SQL workloads for transfers, write skew, list appends and foreign keys, with schema changes on their tables.</summary>
/// <remarks>Below SERIALIZABLE a transaction locks what its level does not protect, so every invariant holds at every level.</remarks>
internal sealed class SqlWorkloads(string level)
{
    public const string Tables = """
        create table accounts (id int primary key, balance int, tag text unique);
        create table transfers (name text not null, source int references accounts, target int, amount int);
        create table doctors (ward int, id int, on_call bool, primary key (ward, id));
        create table lists (id int primary key, items text);
        create table parents (id int primary key);
        create table children (id serial primary key, parent int references parents on delete cascade);
        insert into accounts select generate_series(0, 11), 100;
        insert into doctors select i / 2, i % 2, true from generate_series(0, 3) i;
        insert into lists select generate_series(0, 5), '';
        insert into parents select generate_series(0, 3)
        """;

    private static readonly string[] s_changes =
    [
        "create index on accounts (balance desc) include (tag)",
        "create unique index on accounts (upper(tag)) where balance > 95",
        "alter table accounts alter balance type numeric using balance + 0",
        "alter table accounts add check (balance > -100000)",
        "create index on transfers using hash (target)",
        "alter table transfers add foreign key (target) references accounts",
        "alter table transfers drop constraint if exists k, add constraint k primary key (name)",
        "begin; alter table lists add extra int default 1; create index on lists (extra, md5(items)); alter table lists drop extra; commit",
        "create index on lists (length(items))",
        "drop index if exists lists_length_idx, accounts_balance_tag_idx",
        "alter table lists alter items type varchar using items || ''",
        "create index on doctors (ward) where on_call",
        "reindex table children",
        "alter table parents alter id type bigint using id + 0",
        "truncate children",
    ];

    private readonly History _lists = new();
    private readonly ConcurrentDictionary<string, bool> _transfers = new(StringComparer.Ordinal);

    /// <remarks>
    /// After a change of type, an older snapshot finds the table empty, as in PostgreSQL. Transfers and lists cannot be checked then, so
    /// their tables are rewritten by REINDEX at those levels.
    /// </remarks>
    public string ChooseChange(Random random)
    {
        string change = s_changes[random.Next(s_changes.Length)];
        return level != "read committed" && change.Split(' ') is [_, _, not "parents" and var table, "alter", _, "type", ..]
            ? $"reindex table {table}" : change;
    }

    /// <returns>The SQLSTATE, or "done". If the node stops, the outcome counts as unknown.</returns>
    public static async Task<string> AttemptAsync(ShardForgeCluster node, Func<ShardForgeConnection, Task> work)
    {
        try
        {
            await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
            await work(connection);
            return "done";
        }
        catch (ShardForgeSqlException error) when (error.SqlState is "40001" or "40P01" or "40003" or "57P03" or "53000"
            || error is { SqlState: "23503", TableName: "children" })
        {
            return error.SqlState!;
        }
        catch (ObjectDisposedException)
        {
            return "40003";
        }
    }

    /// <summary>
    /// Runs a transaction of one of the first <paramref name="kinds"/> workloads. The first two take their locks in a fixed order, so they
    /// never fail at READ COMMITTED.
    /// </summary>
    public async Task<string> CallAsync(ShardForgeCluster node, string name, Random random, int kinds)
    {
        int kind = random.Next(kinds);
        HistoryTransaction? recorded = kind == 1 ? _lists.Begin() : null;
        string state = await AttemptAsync(node, async session =>
        {
            await session.RunAsync($"begin isolation level {level}");
            await (kind switch
            {
                0 => TransferAsync(session, name, random),
                1 => AppendAsync(session, name, random, recorded!),
                2 => ChangeDutyAsync(session, random),
                _ => session.RunAsync(random.Next(4) switch
                {
                    0 => $"delete from parents where id = {random.Next(4)}",
                    1 => $"insert into parents values ({random.Next(4)}) on conflict do nothing",
                    _ => $"insert into children (parent) values ({random.Next(4)})",
                }),
            });
            await session.RunAsync("commit");
        });
        if (kind == 0 && state != "40003")
            _transfers[name] = state == "done";
        if (state == "done")
            recorded?.Committed();
        else if (state == "40003")
            recorded?.Unknown();
        else
            recorded?.Aborted();
        return state;
    }

    /// <summary>Checks the invariants that must hold in every snapshot.</summary>
    public static async Task AuditAsync(ShardForgeConnection session) => Assert.That(await session.RunAsync("""
        select (select sum(balance) from accounts where balance > -100000), (select count(distinct ward) from doctors where on_call),
            (select count(*) from children where parent not in (select id from parents))
        """), Is.EqualTo("1200|2|0"));

    public async Task CheckAsync(ShardForgeConnection session)
    {
        await AuditAsync(session);
        Assert.That(await session.RunAsync("""
            select id from accounts where balance <> 100 - (select coalesce(sum(amount), 0) from transfers where source = id)
                + (select coalesce(sum(amount), 0) from transfers where target = id)
            """), Is.Empty, "accounts that the transfers do not explain");
        string[] names = (await session.RunAsync("select name from transfers")).Split(' ');
        Assert.That(names, Is.Unique);
        Assert.That(_transfers.Where(told => told.Value != names.Contains(told.Key)), Is.Empty, "transfers against what was told");

        string lists = await session.RunAsync("select id, items from lists");
        HistoryTransaction last = _lists.Begin();
        foreach (string[] row in lists.Split(' ').Select(static row => row.Split('|')))
            last.Read(row[0], ItemsOf(row[1]));
        last.Committed();
        if (level == "repeatable read")
            _lists.AssertSnapshotIsolated();
        else
            _lists.AssertSerializable();
    }

    private static string[] ItemsOf(string items) => items.Split(',', StringSplitOptions.RemoveEmptyEntries);

    private static Task<string> TransferAsync(ShardForgeConnection session, string name, Random random)
    {
        (int source, int target, int amount) = (random.Next(6), random.Next(6, 12), random.Next(-9, 10));
        return session.RunAsync($"""
            update accounts set balance = balance - ({amount}), tag = '{name}' where id = {source};
            update accounts set balance = balance + ({amount}) where id = {target};
            insert into transfers values ('{name}', {source}, {target}, {amount})
            """);
    }

    private async Task AppendAsync(ShardForgeConnection session, string name, Random random, HistoryTransaction recorded)
    {
        foreach (int list in (int[])[random.Next(3), random.Next(3, 6)])
        {
            string items =
                await session.RunAsync($"select items from lists where id = {list}{(level == "read committed" ? " for update" : "")}");
            recorded.Read($"{list}", ItemsOf(items));
            if (random.Next(3) == 0)
                continue;
            recorded.Append($"{list}", name);
            await session.RunAsync($"update lists set items = '{items},{name}' where id = {list}");
        }
    }

    private async Task ChangeDutyAsync(ShardForgeConnection session, Random random)
    {
        int ward = random.Next(2);
        string seen =
            await session.RunAsync($"select on_call from doctors where ward = {ward}{(level == "serializable" ? "" : " for share")}");
        await session.RunAsync($"update doctors set on_call = {seen != "t t"} where ward = {ward} and id = {random.Next(2)}");
    }
}
