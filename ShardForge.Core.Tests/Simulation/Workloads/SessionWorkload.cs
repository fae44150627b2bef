namespace ShardForge.Tests.Simulation;

/// <summary>What a session keeps between its transactions: an advisory lock, and a temporary table (R71 to R73).</summary>
/// <remarks>The temporary table hides a permanent one, which a session would change if it went on without its own.</remarks>
internal sealed class SessionWorkload : Workload
{
    private readonly Outcomes _migrations = new("migration");

    public override IEnumerable<Func<Client, Task>> Roles => [MigrateAsync, DraftAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) => sql.QueryAsync("""
        create table migrations (id int primary key, version bigint); create table drafts (n int); insert into drafts values (0)
        """);

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        _migrations.Check((await sql.QueryAsync("select id from migrations")).Select(static row => row[0]));
        if (await sql.NumberAsync("select version from migrations group by version having count(*) > 1") is { } version)
            Report.Fail($"Two holders of one advisory lock have applied the version {version}.");
        if (await sql.QueryAsync("select n from drafts") is not [["0"]])
            Report.Fail("A statement for a temporary table has changed the permanent one.");
        await World.UntilAsync("ended sessions have left nothing behind", async () => (await sql.QueryAsync("""
            select 'a temporary table' from pg_class where relpersistence = 't'
            union all select 'an advisory lock' where not pg_try_advisory_xact_lock(3)
            """)).FirstOrDefault()?[0]);
    }

    private static async Task DraftAsync(Client client)
    {
        await client.SqlAsync("uses a temporary table", CallKind.Writes, async sql =>
        {
            await sql.QueryAsync("create temporary table drafts (n int)");
            for (int count = 1, rows = client.Dice.Between(1, 4); count <= rows; count++)
            {
                await sql.QueryAsync("insert into drafts values ($1)", count);
                await client.LingerAsync();
                if (await sql.NumberAsync("select count(*) from drafts") is var seen && seen != count)
                    Report.Fail($"{client.Name} sees {seen} rows in its temporary table, and has inserted {count}.");
            }

            await sql.QueryAsync("delete from drafts");
        });
        await client.CloseSessionAsync();
    }

    private async Task MigrateAsync(Client client)
    {
        (int id, bool unlocks) = (_migrations.Add(), client.Dice.OneIn(2));
        _migrations[id] = await client.SqlAsync($"applies migration {id}", CallKind.Writes, async sql =>
        {
            await sql.QueryAsync("select pg_advisory_lock(3)");
            long next = (await sql.NumberAsync("select max(version) from migrations") ?? 0) + 1;
            await client.LingerAsync();
            await sql.QueryAsync("insert into migrations values ($1, $2)", id, next);
        });
        if (unlocks && client.LastError is null)
            await client.SqlAsync("unlocks", CallKind.Writes, static sql => sql.QueryAsync("select pg_advisory_unlock(3)"));
        if (!unlocks || client.LastError is not null)
            await client.CloseSessionAsync();
    }
}
