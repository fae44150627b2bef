using System.Text;

namespace ShardForge.Tests.Simulation;

/// <summary>Keys with a short time to live. An expired one never comes back, and one that was overwritten for good stays (R27).</summary>
internal sealed class ExpiryWorkload : Workload
{
    private const string ForGood = "for good", Brief = "brief";
    private readonly List<string> _stored = [];
    private readonly HashSet<string> _expired = [], _kept = [];
    private int _lastKey;

    public override IEnumerable<Func<Client, Task>> Roles => [PutAsync, LookAsync];

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        foreach (string key in _stored)
            await LookUpAsync(key, () => db.GetAsync(key).AsTask());
    }

    private static async Task<ScanEntry?> FindAsync(ShardForgeCluster db, string key)
    {
        KeyRange range = KeyRange.Between(Encoding.UTF8.GetBytes(key), Encoding.UTF8.GetBytes($"{key}!"));
        if (await db.ScanEntriesAsync(range).ToListAsync() is not [ScanEntry entry])
            return null;
        if (entry.ExpiresAt is null == (Encoding.UTF8.GetString(entry.Value) == Brief))
            Report.Fail($"The key {key} is '{Encoding.UTF8.GetString(entry.Value)}', and expires at '{entry.ExpiresAt}'.");
        return entry;
    }

    // A serializable transaction must not commit once a value that it has read has expired.
    private static async Task<byte[]?> RelyOnAsync(Client client, string key)
    {
        DateTimeOffset? expiry = (await FindAsync(client.Db, key))?.ExpiresAt;
        await using ShardForgeTransaction transaction =
            await client.Db.BeginTransactionAsync(new() { Isolation = IsolationLevel.Serializable, Timeout = TimeSpan.FromMinutes(1) });
        byte[]? value = client.Dice.Below(4) switch
        {
            0 => await transaction.GetAsync(key),
            1 => (await transaction.GetManyAsync([key, "expiring/0"]))[0],
            2 => await transaction.GetForUpdateAsync(key),
            _ => (await transaction.ScanAsync(KeyRange.Between(Encoding.UTF8.GetBytes(key), Encoding.UTF8.GetBytes($"{key}!")))
                .FirstOrDefaultAsync()).Value,
        };
        await (client.Dice.OneIn(2) ? client.LingerAsync() : Task.CompletedTask);
        await transaction.PutAsync($"relies-on/{client.Dice.Below(8)}", key);
        await transaction.CommitAsync();
        if (value is not null && Encoding.UTF8.GetString(value) == Brief && transaction.CommitTimestamp!.Value.Time > expiry)
            Report.Fail($"{client.Name} has read {key}, and commits at {transaction.CommitTimestamp}, after its expiry at {expiry:O}.");
        return value;
    }

    private Task PutAsync(Client client)
    {
        string key = $"expiring/{++_lastKey}";
        return client.CallAsync($"puts {key}", CallKind.Writes | CallKind.MayConflict, async token =>
        {
            TimeSpan life = client.Dice.AnyScale(1, 1_500);
            WriteOptions options = new() { TimeToLive = life };
            await (client.Dice.Below(4) switch
            {
                0 => client.Db.WriteAsync(new WriteBatch().Put(key, Brief, life).Put($"{key}+", Brief, life), token).AsTask(),
                1 => client.Db.RunInTransactionAsync(async (work, stop) => await work.PutAsync(key, Brief, options, stop), null, token),
                2 => client.Db.CompareAndSetAsync(Encoding.UTF8.GetBytes(key), null, Encoding.UTF8.GetBytes(Brief), options, token)
                    .AsTask(),
                _ => client.Db.PutAsync(key, Brief, options, token).AsTask(),
            });
            _stored.Add(key);
            if (client.Dice.OneIn(2))
                return;
            await (client.Dice.OneIn(2) ? client.LingerAsync() : Task.CompletedTask);
            await OverwriteAsync(client, key);
            _kept.Add(key);
        });
    }

    // Nobody else writes the key, so it has its value or has expired. For a condition, an expired value is absent.
    private async Task OverwriteAsync(Client client, string key)
    {
        bool hadExpired = _expired.Contains(key);
        if (client.Dice.OneIn(2))
            await client.Db.PutAsync(key, ForGood);
        else if (await client.Db.CompareAndSetAsync(key, Brief, ForGood) ? hadExpired
            : !await client.Db.CompareAndSetAsync(key, null, ForGood))
            Report.Fail($"A compare-and-set of {key} finds a value that has expired.");
    }

    private Task LookAsync(Client client)
    {
        if (_stored.Count == 0)
            return Task.CompletedTask;
        string key = _stored[^Math.Min(_stored.Count, client.Dice.Between(1, 8))];
        (CallKind kind, Func<Task<byte[]?>> read) = client.Dice.Pick<(CallKind, Func<Task<byte[]?>>)>(
            (CallKind.Bounded, () => client.Db.GetAsync(key).AsTask()),
            (CallKind.Bounded, async () => (await client.Db.GetManyAsync([key, $"{key}+"]))[0]),
            (CallKind.Reads, async () => (await FindAsync(client.Db, key))?.Value),
            (CallKind.Writes | CallKind.MayConflict, () => RelyOnAsync(client, key)));
        return client.CallAsync($"reads {key}", kind, _ => LookUpAsync(key, read));
    }

    private async Task LookUpAsync(string key, Func<Task<byte[]?>> read)
    {
        (bool wasKept, bool hadExpired) = (_kept.Contains(key), _expired.Contains(key));
        string? value = await read() is { } bytes ? Encoding.UTF8.GetString(bytes) : null;
        if (value != ForGood && (wasKept || (hadExpired && value is not null)))
            Report.Fail($"The key {key} is '{value}', after it {(wasKept ? "was overwritten for good" : "had expired")}.");
        if (value is null)
            _expired.Add(key);
    }
}
