namespace ShardForge.Tests.Simulation;

/// <summary>Parents and children, which only the lock on the parent's row keeps together (R50).</summary>
/// <remarks>
/// Children are added to the newest parents while those are deleted or get another key. No key is used twice, so an orphan stays one.
/// A child is deleted with its parent, and a ward keeps its parent from being deleted or renumbered.
/// </remarks>
internal sealed class FamilyWorkload(Dice dice) : Workload
{
    private const CallKind MayMissParent = CallKind.Writes | CallKind.MayViolateConstraint;

    private const string Orphans = """
        select 'child ' || id from family_child c where not exists (select from family_parent where id = c.parent) union all
        select 'ward ' || id from family_ward w where not exists (select from family_parent where code = w.code)
        """;

    private readonly string _placement = dice.OneIn(2) ? "with (colocation = false)" : "";
    private readonly Outcomes _parents = new("parent"), _wards = new("ward");
    private int _childCount;

    public override IEnumerable<Func<Client, Task>> Roles => [AddChildAsync, ReplaceParentAsync, LookAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) => sql.QueryAsync($"""
        create table family_parent (id int primary key, code int unique) {_placement};
        create table family_child (id int primary key, parent int references family_parent on delete cascade) {_placement};
        create table family_ward (id int primary key, code int references family_parent (code)) {_placement}
        """);

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        await RequireNoOrphanAsync(sql);
        _wards.Check((await sql.QueryAsync("select id from family_ward")).Select(static row => row[0]));
    }

    private static async Task RequireNoOrphanAsync(ISqlSession sql)
    {
        if (await sql.QueryAsync(Orphans) is [[var orphan], ..])
            Report.Fail($"The {orphan} has no parent.");
    }

    private static Task LookAsync(Client client) =>
        client.Dice.OneIn(8) ? client.SqlAsync("looks for orphans", CallKind.Reads, RequireNoOrphanAsync) : Task.CompletedTask;

    private async Task AddChildAsync(Client client)
    {
        if (_parents.Acknowledged.Count == 0)
            return;
        if (!client.Dice.OneIn(5))
        {
            await RunAsync(client, $"insert into family_child values ({_childCount++}, $1)");
            return;
        }

        int ward = _wards.Add();
        _wards[ward] = await RunAsync(client, $"insert into family_ward values ({ward}, $1)");
    }

    private async Task ReplaceParentAsync(Client client)
    {
        if (_parents.Acknowledged.Count > 0)
        {
            await RunAsync(client, client.Dice.OneIn(5)
                ? "update family_parent set code = -1 - id where id = $1" : "delete from family_parent where id = $1");
        }

        int id = _parents.Add();
        _parents[id] = await client.SqlAsync(
            $"inserts parent {id}", CallKind.Writes, sql => sql.QueryAsync("insert into family_parent values ($1, $1)", id));
    }

    /// <summary>Runs a statement on one of the newest parents, by autocommit or in a transaction that faults may find open.</summary>
    private Task<Outcome> RunAsync(Client client, string statement)
    {
        int parent = _parents.Acknowledged[^Math.Min(_parents.Acknowledged.Count, client.Dice.Between(1, 3))];
        return client.SqlAsync($"runs {statement} with {parent}", MayMissParent, async sql =>
        {
            if (client.Dice.OneIn(3))
            {
                await sql.QueryAsync(statement, parent);
                return;
            }

            await sql.QueryAsync("begin");
            await sql.QueryAsync(statement, parent);
            await client.LingerAsync();
            await sql.QueryAsync("commit");
        });
    }
}
