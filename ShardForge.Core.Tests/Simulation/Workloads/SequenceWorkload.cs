namespace ShardForge.Tests.Simulation;

/// <summary>Draws from a sequence, whose numbers must be unique and follow the order of the calls (R75), and moves it forward.</summary>
internal sealed class SequenceWorkload : Workload
{
    private const long Jump = 1_000_000;

    private static readonly Query s_next = new("select nextval('tickets_id_seq')");
    private static readonly Query s_insert = new("insert into tickets (seat) values ($1) returning id", 1);

    private static readonly Query[][] s_draws =
    [
        [s_next], [s_next], [s_next], [s_insert], [s_insert, s_insert],
        [new("insert into tickets (seat) values (1), (2), (3) returning id")], [new("begin"), s_insert, s_next, new("rollback")],
    ];

    private readonly HashSet<long> _drawn = [];
    private long _highest;
    private bool _mayBeJumping;

    public override IEnumerable<Func<Client, Task>> Roles => [DrawAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) =>
        sql.QueryAsync("create table tickets (id bigint generated always as identity primary key, seat int)");

    public override Task CheckAsync(ShardForgeCluster db, ISqlSession sql) => DrawAsync(sql, [s_insert]);

    private async Task DrawAsync(Client client)
    {
        if (_mayBeJumping || !client.Dice.OneIn(30))
        {
            Query[] draw = client.Dice.Pick(s_draws);
            await client.SqlAsync($"runs {string.Join("; ", draw.Select(static each => each.Text))}", CallKind.Writes,
                sql => DrawAsync(sql, draw));
            return;
        }

        // No rollback undoes setval, so a call that has failed may still take effect, and would then go back behind a later one.
        long target = _highest + Jump;
        _mayBeJumping = true;
        if (await client.SqlAsync($"sets the sequence to {target}", CallKind.Writes,
            sql => sql.QueryAsync($"select setval('tickets_id_seq', {target})")) == Outcome.Done)
        {
            (_highest, _mayBeJumping) = (Math.Max(_highest, target + 1), false);
        }
    }

    private async Task DrawAsync(ISqlSession sql, Query[] draw)
    {
        long before = _highest;
        foreach (long number in (await sql.RunAsync(draw)).Select(static row => long.Parse(row[0]!)))
        {
            if (!_drawn.Add(number) || number < before)
                Report.Fail($"The sequence has issued {number} twice, or to a call that began after it had reached {before}.");
            _highest = Math.Max(_highest, number);
        }
    }
}
