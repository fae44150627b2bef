using System.Text;

namespace ShardForge.Tests.Simulation;

/// <summary>Keys with a short time to live. An expired one never comes back, and one that was overwritten for good stays (R27).</summary>
internal sealed class ExpiryWorkload : Workload
{
    private const string ForGood = "for good";
    private readonly List<string> _stored = [];
    private readonly HashSet<string> _expired = [], _kept = [];
    private int _lastKey;

    public override IEnumerable<Func<Client, Task>> Roles => [PutAsync, LookAsync];

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        foreach (string key in _stored)
            await LookUpAsync(db, key);
    }

    private Task PutAsync(Client client)
    {
        string key = $"expiring/{++_lastKey}";
        return client.CallAsync($"puts {key}", CallKind.Writes, async token =>
        {
            WriteOptions options = new() { TimeToLive = client.Dice.AnyScale(1, 1_500) };
            await client.Db.PutAsync(Encoding.UTF8.GetBytes(key), "brief"u8.ToArray(), options, token);
            _stored.Add(key);
            if (client.Dice.OneIn(2))
                return;
            await (client.Dice.OneIn(2) ? client.LingerAsync() : Task.CompletedTask);
            await client.Db.PutAsync(key, ForGood, token);
            _kept.Add(key);
        });
    }

    private Task LookAsync(Client client) => _stored.Count == 0 ? Task.CompletedTask : client.CallAsync("gets a recent key",
        CallKind.Bounded, _ => LookUpAsync(client.Db, _stored[^Math.Min(_stored.Count, client.Dice.Between(1, 8))]));

    private async Task LookUpAsync(ShardForgeCluster db, string key)
    {
        (bool wasKept, bool hadExpired) = (_kept.Contains(key), _expired.Contains(key));
        string? value = await db.GetStringAsync(key);
        if (value != ForGood && (wasKept || (hadExpired && value is not null)))
            Report.Fail($"The key {key} is '{value}', after it {(wasKept ? "was overwritten for good" : "had expired")}.");
        if (value is null)
            _expired.Add(key);
    }
}
