namespace ShardForge.Tests.Simulation;

/// <summary>Rare writes and DDL beside bursts of reads, which earn read leases. All that is acknowledged is visible (R81, R96).</summary>
internal sealed class FreshnessWorkload : Workload
{
    private long _lastNumber, _row, _view;

    public override IEnumerable<Func<Client, Task>> Roles => [ChangeAsync, ReadAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) => sql.QueryAsync("""
        create table hot (id int primary key, n bigint); insert into hot select i, 0 from generate_series(1, 6) i;
        create view edition0 as select min(n) low, max(n) high from hot
        """);

    public override Task CheckAsync(ShardForgeCluster db, ISqlSession sql) => ReadOnceAsync(sql);

    private async Task ChangeAsync(Client client)
    {
        if (!client.Dice.OneIn(3))
            return;
        (long number, bool isDdl) = (++_lastNumber, client.Dice.OneIn(2));
        string statement = isDdl ? $"create view edition{number} as select * from edition0" : $"update hot set n = greatest(n, {number})";
        if (await client.SqlAsync($"runs {statement}", CallKind.Writes | CallKind.MayDeadlock, sql => sql.QueryAsync(statement))
            == Outcome.Done)
        {
            (_view, _row) = isDdl ? (Math.Max(_view, number), _row) : (_view, Math.Max(_row, number));
        }
    }

    private Task ReadAsync(Client client) => client.SqlAsync("reads the newest view in a burst", CallKind.Reads, async sql =>
    {
        for (int left = client.Dice.Pick(1, 16); left > 0 && !client.IsStopping; left--)
        {
            await ReadOnceAsync(sql);
            await Task.Delay(client.Dice.AnyScale(1, 40));
        }
    });

    private async Task ReadOnceAsync(ISqlSession sql)
    {
        long least = _row;
        string?[] row = (await sql.QueryAsync($"select low, high from edition{_view}"))[0];
        if (row[0] != row[1] || long.Parse(row[0]!) < least)
            Report.Fail($"A query sees the updates {row[0]} to {row[1]} of all rows, after update {least} was acknowledged.");
    }
}
