using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Chaos;

/// <summary>Writes the same value to two keys in one batch, and checks that no reader ever sees two different values.</summary>
internal sealed class BatchWorkload : IWorkload
{
    private const int Pairs = 2;
    private readonly WrittenValues _written = new();

    public string Prefix => "pair";

    public string Describe() => $"{_written.Count} batches";

    public Task PrepareAsync(ShardForgeCluster node) => Task.CompletedTask;

    public async Task CallAsync(ClientCall call)
    {
        if (call.Random.Next(3) == 0)
        {
            await call.AttemptAsync(() => CheckAsync(call.Node));
            return;
        }

        int pair = call.Random.Next(Pairs);
        string value = $"{pair}:{call.Name}";
        WriteBatch batch = new WriteBatch().Put(Bytes($"pair{pair}/x"), Bytes(value)).Put(Bytes($"pair{pair}/y"), Bytes(value));
        _written.Add(value, await call.AttemptAsync(async () => await call.Node.WriteAsync(batch)));
    }

    public async Task CheckAsync(ShardForgeCluster node)
    {
        for (int pair = 0; pair < Pairs; pair++)
        {
            byte[]?[] seen = await node.GetManyAsync([Bytes($"pair{pair}/x"), Bytes($"pair{pair}/y")]);
            Assert.That(Text(seen[0]), Is.EqualTo(Text(seen[1])), "half a batch");
        }
    }

    public void OnCommitted(IReadOnlyList<(string Key, byte[]? Value)> changes)
    {
        foreach (IGrouping<string, (string Key, byte[]? Value)> pair in changes.GroupBy(static change => change.Key[..^1]))
            Assert.That(
                pair.Select(static change => $"{change.Key[^1]}={Text(change.Value)}"),
                Is.EqualTo(new[] { $"x={Text(pair.First().Value)}", $"y={Text(pair.First().Value)}" }), "half a batch in the feed");
        foreach ((string key, byte[]? value) in changes)
            _written.OnCommitted(key, Text(value)!);
    }

    public void CheckFeed() => _written.Check(static value => [$"pair{value.Split(':')[0]}/x", $"pair{value.Split(':')[0]}/y"]);
}
