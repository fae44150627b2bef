using System.Data.Common;

namespace ShardForge.Tests.Simulation;

/// <summary>Databases that are copied from a template, loaded anew and dropped, while others visit them. Each is whole or absent.</summary>
internal sealed class TenantWorkload(Dice dice) : Workload
{
    private const int Rows = 100;
    private const string NoDatabase = "3D000";

    // Wide rows are written in bulk, outside their transaction.
    private readonly Query _load = new($"insert into items (note) select $1::text from generate_series(1, {Rows})",
        dice.Letters(dice.Pick(10, 10, 2_700)));

    private readonly List<Tenant> _tenants = [];

    public override IEnumerable<Func<Client, Task>> Roles => [ManageAsync, VisitAsync];

    public override async Task PrepareAsync(ShardForgeCluster db, ISqlSession sql)
    {
        if (await sql.NumberAsync("select 1 from pg_database where datname = 'mould'") is null)
            await sql.QueryAsync("create database mould");
        await using ISqlSession mould = await OpenAsync(db, "mould");
        await mould.RunAsync(new("drop table if exists items"), new("create table items (id bigserial primary key, note text)"), _load);
    }

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        foreach (Tenant tenant in _tenants)
        {
            tenant.WasForced = false;
            await CountAsync(db, tenant);
        }
    }

    private static async Task<ISqlSession> OpenAsync(ShardForgeCluster db, string name) =>
        new AdoSession(await db.Sql.ForDatabase(name).OpenConnectionAsync(), isImpatient: true);

    private static async Task CountAsync(ShardForgeCluster db, Tenant tenant)
    {
        (Outcome created, Outcome reloaded, Outcome dropped) = (tenant.Created, tenant.Reloaded, tenant.Dropped);
        try
        {
            await using ISqlSession sql = await OpenAsync(db, tenant.Name);
            string?[] seen = (await sql.QueryAsync("select count(*), max(id), nextval('items_id_seq') from items"))[0];
            if (long.Parse(seen[1] ?? "0") > Rows ? tenant.Reloaded == Outcome.NotDone : reloaded == Outcome.Done)
                Report.Fail($"{tenant} has rows with ids up to {seen[1]}.");
            if (seen[0] != $"{Rows}" || long.Parse(seen[1]!) >= long.Parse(seen[2]!) || tenant.Created == Outcome.NotDone
                || dropped == Outcome.Done)
            {
                Report.Fail($"{tenant} has {seen[0]} of {Rows} rows with ids up to {seen[1]}, and its next id is {seen[2]}.");
            }
        }
        catch (DbException error) when ((error.SqlState == NoDatabase && created != Outcome.Done)
            || (error.SqlState == NoDatabase && tenant.Dropped != Outcome.NotDone) || (error.SqlState == "57P01" && tenant.WasForced))
        {
            Report.Detail($"finds no database {tenant.Name}");
        }
    }

    private Task VisitAsync(Client client)
    {
        if (_tenants.Count == 0 || client.Dice.OneIn(2))
            return Task.CompletedTask;
        Tenant tenant = _tenants[^Math.Min(_tenants.Count, client.Dice.Between(1, 3))];
        return client.CallAsync($"visits {tenant.Name}", CallKind.Writes | CallKind.Sql, _ => CountAsync(client.Db, tenant));
    }

    private async Task ManageAsync(Client client)
    {
        if (!client.Dice.OneIn(20))
            return;
        Tenant tenant = new($"tenant{_tenants.Count}");
        _tenants.Add(tenant);
        tenant.Created = await RunAsync(client, $"create database {tenant.Name} template mould");
        if (tenant.Created == Outcome.Done && client.Dice.OneIn(2))
        {
            tenant.Reloaded = Outcome.Unknown;
            tenant.Reloaded = await client.CallAsync($"loads {tenant.Name} anew", CallKind.Writes | CallKind.Sql, async _ =>
            {
                await using ISqlSession sql = await OpenAsync(client.Db, tenant.Name);
                await sql.RunAsync(new("begin"), new("truncate items"), new("savepoint empty"), _load);
                if (client.Dice.OneIn(3))
                    await sql.RunAsync(new("rollback to empty"), _load);
                await sql.QueryAsync("commit");
            });
        }

        if (tenant.Created != Outcome.Done || client.Dice.OneIn(3))
            return;
        (tenant.Dropped, tenant.WasForced) = (Outcome.Unknown, true);
        tenant.Dropped = await RunAsync(client, $"drop database {tenant.Name} with (force)");
    }

    private static Task<Outcome> RunAsync(Client client, string statement) =>
        client.SqlAsync($"runs {statement}", CallKind.Writes, sql => sql.QueryAsync(statement));

    private sealed record Tenant(string Name)
    {
        public Outcome Created { get; set; }

        public Outcome Reloaded { get; set; } = Outcome.NotDone;

        public Outcome Dropped { get; set; } = Outcome.NotDone;

        /// <summary>Whether a drop has begun, which ends sessions even if it fails.</summary>
        public bool WasForced { get; set; }
    }
}
