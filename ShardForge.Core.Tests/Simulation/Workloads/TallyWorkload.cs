namespace ShardForge.Tests.Simulation;

/// <summary>Counts in rows by updates, upserts and merges, which race for new rows. No two of them may return the same count.</summary>
internal sealed class TallyWorkload(Dice dice) : Workload
{
    private const int CountsPerRow = 12;

    private const string Merge = """
        merge into tallies t using (select $1::int id) s on t.id = s.id
        when matched then update set n = t.n + 1 when not matched then insert values (s.id, 1)
        """;

    private static readonly string[][] s_counts =
    [
        ["update tallies set n = n + 1 where id = $1 returning n"],
        ["insert into tallies values ($1, 1) on conflict (id) do update set n = tallies.n + 1 returning n"],
        ["insert into tallies values ($1, 1) on conflict do nothing returning n"],
        ["update tallies t set n = t.n + 1 from (select $1::int id) s where t.id = s.id and t.n % 2 = 1 returning t.n"],
        [Merge, "select n from tallies where id = $1"],
    ];

    private readonly bool _isPartitioned = dice.OneIn(3);
    private readonly List<(int Row, Outcome Outcome, long? Count)> _calls = [];

    public override IEnumerable<Func<Client, Task>> Roles => [CountAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) => sql.QueryAsync(_isPartitioned
        ? """
            create table tallies (id int primary key, n bigint) partition by hash (id); create index on tallies (n);
            create table even_tallies partition of tallies for values with (modulus 2, remainder 0);
            create table odd_tallies partition of tallies for values with (modulus 2, remainder 1)
            """
        : "create table tallies (id int primary key, n bigint)");

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        foreach (IGrouping<int, (int Row, Outcome Outcome, long? Count)> row in _calls.GroupBy(static each => each.Row))
        {
            long stored = await sql.NumberAsync("select n from tallies where id = $1", row.Key) ?? 0;
            long[] counts = [.. row.Where(static each => each.Outcome == Outcome.Done).Select(static each => each.Count).OfType<long>()];
            int unknown = row.Count(static each => each.Outcome == Outcome.Unknown);
            if (counts.Distinct().Count() < counts.Length || counts.Any(count => count > stored) || stored > counts.Length + unknown)
                Report.Fail($"Tally {row.Key} is {stored} after the counts {string.Join(' ', counts)} and {unknown} unknown outcomes.");
        }
    }

    private async Task CountAsync(Client client)
    {
        (int call, int row) = (_calls.Count, _calls.Count / CountsPerRow);
        Query[] batch = [.. client.Dice.Pick(s_counts).Select(text => new Query(text, row))];

        // As in PostgreSQL, only a merge can meet a row that another has just inserted.
        CallKind kind = CallKind.Writes | (batch[0].Text == Merge ? CallKind.MayViolateConstraint : default);
        long? count = null;
        _calls.Add((row, Outcome.Unknown, null));
        Outcome outcome = await client.SqlAsync($"runs {batch[0].Text.ReplaceLineEndings(" ")} with {row}", kind, async sql =>
        {
            bool begins = client.Dice.OneIn(3);
            await (begins ? sql.QueryAsync("begin") : Task.CompletedTask);
            count = await sql.RunAsync(batch) is [[{ } number]] ? long.Parse(number) : null;
            await (begins && client.Dice.OneIn(3) ? client.LingerAsync() : Task.CompletedTask);
            await (begins ? sql.QueryAsync("commit") : Task.CompletedTask);
        });
        _calls[call] = (row, outcome, count);
    }
}
