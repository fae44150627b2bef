namespace ShardForge.Tests.Simulation;

/// <summary>A service that runs on one copy at a time. The writes of two terms must not interleave (R142).</summary>
internal sealed class LeaderWorkload : Workload
{
    private readonly Outcomes _entries = new("entry of a leader");
    private int _lastTerm;

    public override IEnumerable<Func<Client, Task>> Roles => [LeadAsync];

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        string[][] log = [.. (await db.GetStringAsync("leaders") ?? "").Split(' ', StringSplitOptions.RemoveEmptyEntries)
            .Select(static each => each.Split(':'))];
        _entries.Check(log.Select(static entry => entry[1]));
        if (await db.ScanStringsAsync("invoices/").GroupBy(static each => each.Value).AnyAsync(static same => same.Skip(1).Any()))
            Report.Fail("Two leaders have missed each other, and issued the same invoice number.");
        HashSet<string> terms = [];
        for (int i = 0; i < log.Length; i++)
        {
            if (!terms.Add(log[i][0]) && log[i - 1][0] != log[i][0])
                Report.Fail($"The leader of term {log[i][0]} has written entry {log[i][1]} after the leader of term {log[i - 1][0]}.");
        }
    }

    // No two invoices share a key, so only the fencing keeps two leaders apart.
    private static Task<Outcome> IssueAsync(Client client, int id) =>
        client.CallAsync($"issues invoice {id}", CallKind.Writes | CallKind.MayConflict, async token =>
        {
            await using ShardForgeTransaction work =
                await client.Db.BeginTransactionAsync(new() { Timeout = TimeSpan.FromMinutes(1) }, token);
            await work.PutAsync($"invoices/{id}", $"{await work.ScanAsync("invoices/", null, token).CountAsync(token)}", token);
            await work.CommitAsync(token);
        });

    private Task LeadAsync(Client client) => client.CallAsync("runs for leader", CallKind.Writes | CallKind.Endless, stop =>
        client.Db.RunAsLeaderAsync("service", async deposed =>
        {
            // The work ignores its token for a while, as a busy service would.
            int term = ++_lastTerm;
            for (int left = client.Dice.Between(1, 40); left > 0 && !client.IsStopping; left -= deposed.IsCancellationRequested ? 10 : 1)
            {
                int id = _entries.Add();
                _entries[id] = await client.CallAsync($"adds entry {id} in term {term}", CallKind.Writes,
                    async token => await client.Db.AppendAsync("leaders", $"{term}:{id} ", token));
                if (await IssueAsync(client, id) == Outcome.Unknown)
                    return;
                await Pace.ThinkAsync(client.Dice);
            }
        }, stop));
}
