namespace ShardForge.Tests.Simulation;

/// <summary>Atomic updates and transactions, which the library repeats after a lost answer or a conflict. Each must happen once.</summary>
internal sealed class CounterWorkload : Workload
{
    private const int Logs = 4;

    private readonly Outcomes _appends = new("append");
    private readonly HashSet<long> _sums = [];
    private long _record;
    private int _additions, _refusedAdditions;

    public override IEnumerable<Func<Client, Task>> Roles => [AddAsync, AppendAsync, BoundAsync];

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

    // The key "floor" mirrors the key "record".
    private Task BoundAsync(Client client) => client.CallAsync("raises a record", CallKind.Writes, async token =>
    {
        (long before, long offer) = (_record, Math.Max(0, _record + client.Dice.Between(-2, 3)));
        long highest = await client.Db.MaxAsync("record", offer, token), lowest = await client.Db.MinAsync("floor", -offer, token);
        if (Math.Min(highest, -lowest) < Math.Max(before, offer))
            Report.Fail($"The keys record and floor are {highest} and {lowest}, after the offers {before} and {offer}.");
        _record = Math.Max(_record, offer);
    });

    // The transactions conflict with each other, so their retries queue for the keys.
    private Task AppendInCrowdAsync(Client client)
    {
        TransactionOptions options = new()
        {
            Isolation = client.Dice.Pick(IsolationLevel.Snapshot, IsolationLevel.Serializable),
            Timeout = TimeSpan.FromMinutes(1),
        };
        CallKind kind = CallKind.Writes | CallKind.MayConflict | (client.Dice.OneIn(4) ? CallKind.Impatient : default);
        return client.CallAsync("appends in several transactions at once", kind,
            stop => Task.WhenAll(Enumerable.Range(0, client.Dice.Between(2, 6)).Select(_ => AppendToSomeAsync(stop))));

        async Task AppendToSomeAsync(CancellationToken stop)
        {
            (string Key, int Number)[] appends =
                [.. client.Dice.Some(Enumerable.Range(0, Logs), client.Dice.Between(1, 3)).Select(log => ($"log/{log}", _appends.Add()))];
            await client.Db.RunInTransactionAsync(async (work, token) =>
            {
                foreach ((string key, int number) in appends)
                    await work.PutAsync(key, $"{await work.GetStringAsync(key, token)}{number} ", token);
            }, options, stop);
            Array.ForEach(appends, each => _appends[each.Number] = Outcome.Done);
        }
    }

    private async Task AppendAsync(Client client)
    {
        if (client.Dice.OneIn(4))
        {
            await AppendInCrowdAsync(client);
            return;
        }

        int number = _appends.Add();
        string key = $"log/{number % Logs}";
        _appends[number] = client.Dice.OneIn(3)
            ? await client.CallAsync($"appends {number} in a transaction", CallKind.Writes | CallKind.MayConflict,
                stop => client.Db.RunInTransactionAsync(
                    async (work, token) => await work.PutAsync(key, $"{await work.GetStringAsync(key, token)}{number} ", token),
                    cancellationToken: stop))
            : await client.CallAsync($"appends {number}", CallKind.Writes | CallKind.Bounded,
                async token => await client.Db.AppendAsync(key, $"{number} ", token));
    }
}
