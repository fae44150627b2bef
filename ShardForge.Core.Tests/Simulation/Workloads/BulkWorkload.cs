namespace ShardForge.Tests.Simulation;

/// <summary>Transactions that rewrite many rows or keys. Each sees its own writes, and others see all or none (R84 to R91).</summary>
internal sealed class BulkWorkload(Dice dice) : Workload
{
    private const CallKind Kind = CallKind.Writes | CallKind.MayConflict | CallKind.MayDeadlock;
    private readonly int _size = dice.Pick(60, 60, 300);
    private int _lastRound;

    public override IEnumerable<Func<Client, Task>> Roles => [RewriteAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) => sql.QueryAsync($"""
        create table stock (id int primary key, round int); create index on stock (round);
        insert into stock select i, 0 from generate_series(1, {_size}) i
        """);

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        await CheckRowsAsync(sql, own: null);
        List<string> rounds = await db.ScanStringsAsync("stock/").Select(static each => each.Value).ToListAsync();
        if (rounds.Count > 0 && (rounds.Count != _size || rounds.Distinct().Skip(1).Any()))
            Report.Fail($"A scan sees {rounds.Count} of {_size} keys, from the rounds {string.Join(", ", rounds.Distinct())}.");
    }

    private Task RewriteAsync(Client client)
    {
        int round = ++_lastRound;
        return client.Dice.Below(8) switch
        {
            0 => client.SqlAsync($"rewrites all rows in round {round}", Kind, async sql =>
            {
                await sql.QueryAsync($"begin; update stock set round = {round} where id % 2 = 0");
                await client.LingerAsync();
                for (int left = client.Dice.Between(1, 3); left > 0; left--)
                {
                    string inner = client.Dice.OneIn(3) ? "savepoint t; update stock set round = -1; release t;" : "";
                    await sql.QueryAsync($"savepoint s; delete from stock where id % 5 = {left}; {inner} rollback to s");
                }

                await sql.QueryAsync($"update stock set round = {round} where id % 2 = 1");
                await CheckRowsAsync(sql, round);
                await sql.QueryAsync(client.Dice.OneIn(5) ? "rollback" : "commit");
            }),
            1 => client.CallAsync($"rewrites all keys in round {round}", Kind, async token =>
            {
                await using ShardForgeTransaction all = await client.Db.BeginTransactionAsync(cancellationToken: token);
                for (int key = 0; key < _size; key++)
                    await all.PutAsync($"stock/{key}", $"{round}", token);
                await all.CommitAsync(token);
            }),
            _ => client.SqlAsync("reads all rows and keys", CallKind.Reads, sql => CheckAsync(client.Db, sql)),
        };
    }

    private async Task CheckRowsAsync(ISqlSession sql, int? own)
    {
        List<string?[]> rounds = await sql.QueryAsync("select round, count(*) from stock group by round");
        if (rounds is not [var only] || only[1] != $"{_size}" || (own is not null && only[0] != $"{own}"))
            Report.Fail($"Of {_size} rows, a query sees {string.Join(", ", rounds.Select(static row => $"{row[1]} of round {row[0]}"))}.");
    }
}
