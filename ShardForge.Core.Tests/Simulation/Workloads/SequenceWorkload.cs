namespace ShardForge.Tests.Simulation;

/// <summary>Draws from a sequence, whose numbers must be unique and follow the order of the calls (R75).</summary>
internal sealed class SequenceWorkload : Workload
{
    private readonly HashSet<long> _drawn = [];
    private long _highest;

    public override IEnumerable<Func<Client, Task>> Roles => [DrawAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) =>
        sql.QueryAsync("create table tickets (id bigint generated always as identity primary key)");

    public override Task CheckAsync(ShardForgeCluster db, ISqlSession sql) => DrawAsync(sql, inserts: true);

    private Task DrawAsync(Client client) =>
        client.SqlAsync("draws a number", CallKind.Writes, sql => DrawAsync(sql, client.Dice.OneIn(3)));

    private async Task DrawAsync(ISqlSession sql, bool inserts)
    {
        long before = _highest;
        long number = (
            await sql.NumberAsync(inserts ? "insert into tickets default values returning id" : "select nextval('tickets_id_seq')"))!.Value;
        if (!_drawn.Add(number) || number < before)
            Report.Fail($"The sequence has issued {number} twice, or to a call that began after {before} was issued.");
        _highest = Math.Max(_highest, number);
    }
}
