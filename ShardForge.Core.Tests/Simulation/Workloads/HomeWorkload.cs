using ShardForge.Metadata;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Sql;

namespace ShardForge.Tests.Simulation;

/// <summary>Databases in several homes, whose indexes come and go beside writers that have lost their table locks.</summary>
/// <remarks>
/// Lock leases stop such a writer before its fence does (R101), so no fault would ever test the fence (R47). These writers therefore drop
/// their locks and keep their lease. Most of them also write outside their home.
/// </remarks>
internal sealed class HomeWorkload : Workload
{
    private const CallKind BesideDdl = CallKind.Writes | CallKind.Sql | CallKind.MayConflict | CallKind.MayDeadlock;

    private const string WriteWide = "insert into wide values (gen_random_uuid())";

    private static readonly string[] s_databases = ["home0", "home1", "home2"];
    private static readonly string[] s_beside = ["select 1", "notify items", "select pg_current_xact_id()::text", WriteWide];

    private readonly Outcomes _items = new("item");
    private int _raceCount;

    public override IEnumerable<Func<Client, Task>> Roles => [WriteAsync, MigrateAsync, RaceAsync];

    /// <summary>Whether a group has a majority on some nodes, before and after the change that it may have in progress.</summary>
    public static bool IsWhole(ClusterState state, GroupInfo group, Func<string, bool> isUp) => group.Change is { } change
        ? PlacementPlanner.HasMajorityThroughout(state, group, change, isUp) : PlacementPlanner.HasMajority(state, group.Replicas, isUp);

    /// <summary>Runs DDL, locks, a large write, a notification and a deadlock in each database whose shards are whole.</summary>
    /// <returns>The first error, or null.</returns>
    public static async Task<string?> ServeAsync(ShardForgeCluster db, Func<string, bool> isUp, string table)
    {
        try
        {
            foreach (Admin.DatabaseOverview database in await db.Admin.GetDatabasesAsync())
            {
                ClusterState state = db.Node.ClusterState;
                if (!s_databases.Contains(database.Name) || !database.Shards.All(id => IsWhole(state, state.FindGroup(new(id))!, isUp)))
                    continue;
                await using ISqlSession sql = new AdoSession(await db.Sql.ForDatabase(database.Name).OpenConnectionAsync());
                await sql.QueryAsync($"listen served; create table if not exists {table} (n int, note text)");
                await sql.QueryAsync($"lock table {table}; insert into {table} select i, repeat('x', 200) from generate_series(1, 40) i");
                await sql.QueryAsync($"create index on {table} (n); notify served");
                await using (ISqlSession other = new AdoSession(await db.Sql.ForDatabase(database.Name).OpenConnectionAsync()))
                {
                    await sql.QueryAsync("begin; select pg_advisory_xact_lock(1)::text, count(*) from pg_locks");
                    await other.QueryAsync($"begin; lock table {table}");
                    await Task.WhenAll(WaitAsync(sql, $"lock table {table}"), WaitAsync(other, "select pg_advisory_xact_lock(1)::text"));
                }

                await sql.QueryAsync($"drop table {table}");
                Report.Count("databases served beside a lost shard");
            }

            return null;
        }
        catch (Exception error) when (ErrorJudge.CodeOf(error) is "57P03" or "57P01" or "40001" or "72000" or ErrorJudge.UnknownOutcome)
        {
            return error.Message;
        }

        static async Task WaitAsync(ISqlSession sql, string statement)
        {
            try
            {
                await sql.QueryAsync(statement);
            }
            catch (Exception error) when (ErrorJudge.CodeOf(error) == "40P01")
            {
                Report.Count("deadlocks found beside a lost shard");
            }
            finally
            {
                await sql.QueryAsync("rollback");
            }
        }
    }

    public override async Task PrepareAsync(ShardForgeCluster db, ISqlSession sql)
    {
        foreach (string name in s_databases)
        {
            if (await sql.NumberAsync("select 1 from pg_database where datname = $1", name) is null)
                await sql.QueryAsync($"create database {name} colocation true");
            await using ISqlSession home = new AdoSession(await db.Sql.ForDatabase(name).OpenConnectionAsync());
            await home.QueryAsync("""
                create table if not exists items (id int primary key, n int);
                create table if not exists wide (id uuid primary key) with (colocation = false)
                """);
        }
    }

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        List<string?[]> stored = [];
        foreach (string name in s_databases)
        {
            await using ISqlSession home = new AdoSession(await db.Sql.ForDatabase(name).OpenConnectionAsync());
            stored.AddRange(await home.QueryAsync("select id from items"));
        }

        _items.Check(stored.Select(static row => row[0]));
    }

    private static Task MigrateAsync(Client client)
    {
        string name = client.Dice.Pick(s_databases);
        string statement = client.Dice.Pick("create index if not exists by_n on items (n)", "drop index if exists by_n");
        return client.CallAsync($"runs {statement} in {name}", BesideDdl, async token =>
        {
            await using ISqlSession sql =
                new AdoSession(await client.Db.Sql.ForDatabase(name).OpenConnectionAsync(token), isImpatient: true);
            await sql.QueryAsync(statement);
        });
    }

    // The migration is the older transaction, so its validation waits for the writer's prewrite, and does not simply fail (R20).
    private Task RaceAsync(Client client)
    {
        (string table, string name) = ($"race{++_raceCount}", client.Dice.Pick(s_databases));
        return client.CallAsync($"commits a row and an index of {table} in {name} together", BesideDdl, async token =>
        {
            await using ISqlSession migration = new AdoSession(await client.Db.Sql.ForDatabase(name).OpenConnectionAsync(token));
            ShardForgeConnection connection = await client.Db.Sql.ForDatabase(name).OpenConnectionAsync(token);
            await using ISqlSession writer = new AdoSession(connection);
            await migration.QueryAsync($"create table {table} (id int primary key, n int)");
            await migration.QueryAsync("set enable_seqscan = off; begin; select count(*) from items");
            await writer.QueryAsync($"begin; insert into {table} values (1, 1); {WriteWide}");
            connection.Session.TableLocks.ReleaseSince(mark: 0);
            await migration.QueryAsync($"create index on {table} (n)");
            await Task.WhenAll(SlowPrewrites.CommitAsync(migration, client.Dice, 150), SlowPrewrites.CommitAsync(writer, client.Dice, 600));
            if (await migration.NumberAsync($"select id from {table} where n = 1") != 1)
                Report.Fail($"The row of {table} in {name} is committed, but is missing from its index.");
            await migration.QueryAsync($"drop table {table}");
        });
    }

    private async Task WriteAsync(Client client)
    {
        (int id, string name, string beside) = (_items.Add(), client.Dice.Pick(s_databases), client.Dice.Pick(s_beside));
        _items[id] = await client.CallAsync($"inserts item {id} in {name}, with {beside}", BesideDdl, async token =>
        {
            ShardForgeConnection connection = await client.Db.Sql.ForDatabase(name).OpenConnectionAsync(token);
            await using ISqlSession sql = new AdoSession(connection, isImpatient: true);
            await sql.RunAsync(new("begin"), new("insert into items values ($1, $1)", id), new(beside));
            connection.Session.TableLocks.ReleaseSince(mark: 0);
            await Task.Delay(client.Dice.AnyScale(1, 1_000), CancellationToken.None);
            await sql.QueryAsync("commit");
        });
        if (_items[id] != Outcome.Done)
            return;
        await client.CallAsync($"looks up item {id}", BesideDdl, async token =>
        {
            await using ISqlSession sql =
                new AdoSession(await client.Db.Sql.ForDatabase(name).OpenConnectionAsync(token), isImpatient: true);
            await sql.QueryAsync("set enable_seqscan = off");
            if (await sql.NumberAsync("select id from items where n = $1", id) != id)
                Report.Fail($"Item {id} of {name} is committed, but is missing from the index by_n.");
        });
    }
}
