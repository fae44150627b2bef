namespace ShardForge.Tests.Simulation;

/// <summary>Atomic updates and transactions, which the library repeats after a lost answer or a conflict. Each must happen once.</summary>
internal sealed class CounterWorkload : Workload
{
    private const int Logs = 4;

    private readonly Outcomes _appends = new("append");
    private readonly HashSet<long> _sums = [];
    private int _additions, _refusedAdditions;

    public override IEnumerable<Func<Client, Task>> Roles => [AddAsync, AppendAsync];

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        _appends.Check(await db.ScanStringsAsync("log/").SelectMany(static log => log.Value.Split(' ')).ToListAsync());
        long sum = await db.AddAsync("counter", 0);
        if (sum < _sums.DefaultIfEmpty().Max() || sum > _additions - _refusedAdditions)
            Report.Fail($"The counter is {sum} after {_additions} additions, of which {_refusedAdditions} were refused.");
    }

    private async Task AddAsync(Client client)
    {
        _additions++;
        Outcome outcome = await client.CallAsync("adds 1", CallKind.Writes | CallKind.Bounded, async token =>
        {
            if (await client.Db.AddAsync("counter", 1, token) is var sum && !_sums.Add(sum))
                Report.Fail($"Two additions have made the counter {sum}.");
        });
        _refusedAdditions += outcome == Outcome.NotDone ? 1 : 0;
    }

    private async Task AppendAsync(Client client)
    {
        int number = _appends.Add();
        string key = $"log/{number % Logs}";
        _appends[number] = client.Dice.OneIn(3)
            ? await client.CallAsync($"appends {number} in a transaction", CallKind.Writes, stop => client.Db.RunInTransactionAsync(
                async (work, token) => await work.PutAsync(key, $"{await work.GetStringAsync(key, token)}{number} ", token),
                cancellationToken: stop))
            : await client.CallAsync($"appends {number}", CallKind.Writes | CallKind.Bounded,
                async token => await client.Db.AppendAsync(key, $"{number} ", token));
    }
}
