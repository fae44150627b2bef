namespace ShardForge.Tests.Simulation;

/// <summary>Messages that carry the id of their transaction. None may commit below an <c>xmin</c> that a reader has seen (R112).</summary>
internal sealed class OutboxWorkload : Workload
{
    private readonly Outcomes _messages = new("message");
    private readonly List<(long Xmin, long Count)> _reads = [];
    private readonly List<(long Id, string? Status)> _statuses = [];
    private readonly List<long> _ids = [];

    public override IEnumerable<Func<Client, Task>> Roles => [SendAsync, ReadAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) =>
        sql.QueryAsync("create table posts (id int primary key, writer bigint default txid_current())");

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        List<string?[]> messages = await sql.QueryAsync("select id, writer from posts");
        _messages.Check(messages.Select(static row => row[0]));
        foreach (long id in _ids.TakeLast(10))
            await AskStatusAsync(sql, id);
        foreach ((long id, string? status) in _statuses.Where(static each => each.Status != "in progress"))
        {
            if (status != (messages.Exists(row => row[1] == $"{id}") ? "committed" : "aborted"))
                Report.Fail($"The status of transaction {id} was '{status}', which its message contradicts.");
        }

        foreach ((long xmin, long count) in _reads)
        {
            if (messages.Count(row => long.Parse(row[1]!) < xmin) is var now && now != count)
                Report.Fail($"A reader has seen {count} messages below the xmin {xmin}, and now there are {now}.");
        }
    }

    private async Task SendAsync(Client client)
    {
        (int id, bool rollsBack) = (_messages.Add(), client.Dice.OneIn(8));
        Outcome outcome = await client.SqlAsync($"sends message {id}", CallKind.Writes, async sql =>
        {
            _ids.Add((await sql.NumberAsync($"begin; insert into posts values ({id}) returning writer"))!.Value);
            await client.LingerAsync();
            await sql.QueryAsync(rollsBack ? "rollback" : "commit");
        });
        _messages[id] = rollsBack ? Outcome.NotDone : outcome;
    }

    private async Task AskStatusAsync(ISqlSession sql, long id) =>
        _statuses.Add((id, (await sql.QueryAsync($"select txid_status({id})"))[0][0]));

    private Task ReadAsync(Client client) => client.SqlAsync("counts the messages below xmin", CallKind.Reads, async sql =>
    {
        string?[] seen = (await sql.QueryAsync(
            "select x, (select count(*) from posts where writer < x) from txid_snapshot_xmin(txid_current_snapshot()) x"))[0];
        _reads.Add((long.Parse(seen[0]!), long.Parse(seen[1]!)));
        if (_ids.Count > 0)
            await AskStatusAsync(sql, _ids[^client.Dice.Between(1, Math.Min(_ids.Count, 4))]);
    });
}
