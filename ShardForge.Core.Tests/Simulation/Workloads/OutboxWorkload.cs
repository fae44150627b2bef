namespace ShardForge.Tests.Simulation;

/// <summary>Messages that carry the id of their transaction. None may commit below an <c>xmin</c> that a reader has seen (R112).</summary>
internal sealed class OutboxWorkload : Workload
{
    private readonly Outcomes _messages = new("message");
    private readonly List<(long Xmin, long Count)> _reads = [];

    public override IEnumerable<Func<Client, Task>> Roles => [SendAsync, ReadAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) =>
        sql.QueryAsync("create table outbox (id int primary key, writer bigint default txid_current())");

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        List<string?[]> messages = await sql.QueryAsync("select id, writer from outbox");
        _messages.Check(messages.Select(static row => row[0]));
        foreach ((long xmin, long count) in _reads)
        {
            if (messages.Count(row => long.Parse(row[1]!) < xmin) is var now && now != count)
                Report.Fail($"A reader has seen {count} messages below the xmin {xmin}, and now there are {now}.");
        }
    }

    private async Task SendAsync(Client client)
    {
        int id = _messages.Add();
        _messages[id] = await client.SqlAsync($"sends message {id}", CallKind.Writes, async sql =>
        {
            await sql.QueryAsync($"begin; insert into outbox values ({id})");
            await client.LingerAsync();
            await sql.QueryAsync("commit");
        });
    }

    private Task ReadAsync(Client client) => client.SqlAsync("counts the messages below xmin", CallKind.Reads, async sql =>
    {
        string?[] seen = (await sql.QueryAsync(
            "select x, (select count(*) from outbox where writer < x) from txid_snapshot_xmin(txid_current_snapshot()) x"))[0];
        _reads.Add((long.Parse(seen[0]!), long.Parse(seen[1]!)));
    });
}
