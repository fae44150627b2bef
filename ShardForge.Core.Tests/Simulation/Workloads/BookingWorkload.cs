namespace ShardForge.Tests.Simulation;

/// <summary>Bookings under an exclusion constraint, no two of which may ever overlap (R110).</summary>
internal sealed class BookingWorkload : Workload
{
    private readonly Outcomes _bookings = new("booking");

    public override IEnumerable<Func<Client, Task>> Roles => [BookAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) =>
        sql.QueryAsync("create table bookings (id int primary key, during int4range, exclude using gist (during with &&))");

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        _bookings.Check((await sql.QueryAsync("select id from bookings")).Select(static row => row[0]));
        if (await sql.NumberAsync("select a.id from bookings a join bookings b on a.id < b.id and a.during && b.during") is { } id)
            Report.Fail($"Booking {id} overlaps a later one.");
    }

    // Neighbouring ids overlap, so concurrent clients compete.
    private async Task BookAsync(Client client)
    {
        int id = _bookings.Add();
        _bookings[id] = await client.SqlAsync($"makes booking {id}", CallKind.Writes | CallKind.MayViolateConstraint, async sql =>
        {
            await sql.QueryAsync("begin");
            await sql.QueryAsync("insert into bookings values ($1, int4range($1, $1 + 3))", id);
            await (client.Dice.OneIn(3) ? client.LingerAsync() : Task.CompletedTask);
            await sql.QueryAsync("commit");
        });
    }
}
