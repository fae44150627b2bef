using System.Collections.Concurrent;
using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Bookings in many forms of SQL, and migrations of their tables, with a record of what each client was told.</summary>
/// <remarks>
/// A booking has a name of its own. In one transaction it adds an amount to an account and inserts a row into <c>ledger</c>, from where a
/// migration may move it to <c>archive</c>. So each balance equals the sum of its rows at every moment. Invoices are numbered
/// only at READ COMMITTED: at the other levels the holder of the advisory lock reads an older snapshot, in PostgreSQL too.
/// </remarks>
internal sealed class LedgerWorkload(string[] levels)
{
    public const string Done = "done", RolledBack = "rolled back";

    public const string Tables = """
        create table account (id int primary key, tag text unique, n bigint not null);
        create index on account (n);
        create table ledger (name text primary key, account int references account, amount int);
        create index on ledger (account, amount);
        create table archive (name text, account int, amount int);
        create table invoice (no int, name text);
        create table parent (id int primary key);
        create table child (id serial primary key, parent int references parent on delete cascade on update cascade);
        create index on child (parent);
        create function book(label text, target int, added int) returns int volatile language sql as '
            select pg_advisory_xact_lock(1);
            update account set n = n + added where id = target;
            insert into ledger (name, account, amount) values (label, target, added);
            insert into invoice select coalesce(max(no), 0) + 1, label from invoice
                having current_setting(''transaction_isolation'') = ''read committed'' returning no';
        insert into account select i, null, 0 from generate_series(0, 5) i
        """;

    private const int Accounts = 6;
    private const string Entries = "(select name, account, amount from ledger union all select name, account, amount from archive) entry";

    private static readonly string[] s_migrations =
    [
        """
        begin; alter table ledger add cents bigint; update ledger set cents = amount;
        alter table ledger drop amount; alter table ledger rename cents to amount; commit
        """,
        """
        begin; lock table account, ledger;
        create table ledger_copy (name text primary key, account int references account, amount int);
        insert into ledger_copy select name, account, amount from ledger; create index on ledger_copy (account, amount);
        drop table ledger; alter table ledger_copy rename to ledger; commit
        """,
        """
        begin; lock table ledger in exclusive mode;
        insert into archive select name, account, amount from ledger; delete from ledger; commit
        """,
        "begin; lock table ledger; insert into archive select name, account, amount from ledger; truncate ledger; commit",
        """
        begin; alter table account add m bigint; update account set m = n;
        alter table account drop n; alter table account rename m to n; commit
        """,
        "alter table account alter n type bigint using n + 0",
        "drop index if exists by_balance; create unique index by_balance on account (n, id)",
        "drop index if exists by_amount; create index by_amount on ledger (amount)",
    ];

    private readonly ConcurrentDictionary<string, (int Amount, string State)> _bookings = new(StringComparer.Ordinal);

    public static int MigrationCount => s_migrations.Length;

    public static Task<string> MigrateAsync(ShardForgeCluster node, int migration) =>
        AttemptAsync(node, session => session.RunAsync(s_migrations[migration]));

    public static Task<string> AuditAsync(ShardForgeCluster node) => AttemptAsync(node, static async session =>
    {
        Assert.That(await session.RunAsync($"""
            select id, n, total from account left join (select account, sum(amount) total from {Entries} group by 1) sums on account = id
            where n is distinct from coalesce(total, 0)
            """), Is.Empty, "These balances differ from the sums of their bookings.");
        Assert.That(await session.RunAsync("select no from invoice group by no having count(*) > 1"), Is.Empty, "duplicate invoices");
        Assert.That(await session.RunAsync("select * from child where parent not in (select id from parent)"), Is.Empty, "orphans");
    });

    /// <returns>The SQLSTATE, <see cref="Done"/> or <see cref="RolledBack"/>.</returns>
    public async Task<string> CallAsync(ShardForgeCluster node, string name, Random random)
    {
        if (random.Next(8) == 0)
            return await AttemptAsync(node, session => session.RunAsync(ChooseForeignKeyChange(random)));
        int amount = random.Next(1, 1_000);
        bool isAutocommit = random.Next(3) == 0, commits = isAutocommit || random.Next(10) > 0;
        string state = await AttemptAsync(node, async session =>
        {
            if (isAutocommit)
            {
                await session.RunAsync(ChooseStatement(name, random.Next(Accounts), amount, random));
                return;
            }

            // A table that is rewritten after a snapshot looks empty in it, in PostgreSQL too. LOCK TABLE comes before the snapshot.
            string level = levels[random.Next(levels.Length)];
            await session.RunAsync($"begin isolation level {level}");
            if (level != Step.ReadCommitted)
                await session.RunAsync("lock table account in access share mode");
            await BookAsync(session, name, random.Next(Accounts), amount, random);
            await session.RunAsync(commits ? "commit" : "rollback");
        });
        _bookings[name] = (amount, commits ? state : RolledBack);
        return state == Done && !commits ? RolledBack : state;
    }

    /// <summary>Every acknowledged booking is there once, with its amount. Any other is there only if its outcome was unknown.</summary>
    public Task<string> CheckAsync(ShardForgeCluster node) => AttemptAsync(node, async session =>
    {
        string[] stored = (await session.RunAsync($"select name, amount from {Entries}")).Split(' ');
        Assert.That(stored.CountBy(static entry => entry).Where(static entry => entry.Value > 1), Is.Empty, "stored twice");
        Assert.That(Told(static state => state == Done).Except(stored), Is.Empty, "acknowledged and lost");
        Assert.That(stored.Except(Told(static state => state is Done or "40003" or "57P01")), Is.Empty, "refused and stored");
    });

    private IEnumerable<string> Told(Func<string, bool> hasState) =>
        _bookings.Where(booking => hasState(booking.Value.State)).Select(static booking => $"{booking.Key}|{booking.Value.Amount}");

    /// <summary>A booking in one statement, which fails with a division by zero if it does not find its account.</summary>
    private static string ChooseStatement(string name, int id, int amount, Random random)
    {
        string change = random.Next(5) switch
        {
            0 => $"update account set n = n + {amount}, tag = '{name}' where id = {id}",
            1 => $"update account set n = n + {amount} where id = {id} and exists (select from account where id = {id} for key share)",
            2 => $"insert into account as a (id, n) values ({id}, {amount}) on conflict (id) do update set n = a.n + excluded.n",
            3 => $"update account set n = n + {amount} from (values ({id})) v (wanted) where id = wanted",
            _ => "",
        };
        return change.Length == 0 ? $"select book('{name}', {id}, {amount})"
            : $"with changed as ({change} returning id), "
                + $"booked as (insert into ledger (name, account, amount) select '{name}', id, {amount} from changed returning 1) "
                + "select 1 / count(*) from booked";
    }

    private static async Task BookAsync(ShardForgeConnection session, string name, int id, int amount, Random random)
    {
        string insert = $"insert into ledger (name, account, amount) values ('{name}', {id}, {amount})";
        switch (random.Next(6))
        {
            case 0:
                string balance = await session.RunAsync($"select n from account where id = {id} for no key update");
                await session.RunAsync($"update account set n = {balance} + {amount} where id = {id}; {insert}");
                break;
            case 1:
                await session.RunAsync($"merge into account using (values ({id})) v (wanted) on id = wanted "
                    + $"when matched then update set n = n + {amount}; {insert}");
                break;
            case 2:
                await session.RunAsync($"savepoint s; {ChooseStatement($"{name}/undone", id, 1, random)}");
                string failure = await session.RunAsync("select 1 / 0").StateAsync();
                await session.RunAsync($"rollback to s; {ChooseStatement(name, id, amount, random)}");
                Assert.That(failure, Is.Not.EqualTo(Done));
                break;
            case 3:
                await session.RunAsync(ChooseStatement($"{name}/draft", id, amount, random));
                await session.RunAsync($"update ledger set name = '{name}' where name = '{name}/draft'");
                break;
            case 4:
                string free = await session.RunAsync("select id from account order by id limit 1 for update skip locked");
                await session.RunAsync(ChooseStatement(name, free.Length > 0 ? int.Parse(free) : id, amount, random));
                break;
            default:
                await session.RunAsync(ChooseStatement(name, id, amount, random));
                break;
        }
    }

    private static string ChooseForeignKeyChange(Random random) => random.Next(6) switch
    {
        0 => $"delete from parent where id = {random.Next(3)}",
        1 => $"update parent set id = {random.Next(3)} where id = {random.Next(3)}",
        2 or 3 => $"insert into parent values ({random.Next(3)}) on conflict do nothing",
        _ => $"insert into child (parent) values ({random.Next(3)})",
    };

    /// <summary>Errors that no client should see are thrown. The end of the node counts as an unknown outcome.</summary>
    private static async Task<string> AttemptAsync(ShardForgeCluster node, Func<ShardForgeConnection, Task> work)
    {
        try
        {
            return await SqlWorkloads.AttemptAsync(node, work);
        }
        catch (ShardForgeSqlException error) when (error.SqlState == "57P01"
            || error is { SqlState: "23503" or "23505", TableName: "child" or "parent" })
        {
            return error.SqlState!;
        }
    }
}
