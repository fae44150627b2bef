using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Chaos;

/// <summary>Reads the change feed from its beginning throughout a chaos run, and compares it with the store.</summary>
internal sealed class FeedCheck(Func<ShardForgeCluster> node, string part) : IAsyncDisposable
{
    /// <summary>The number of random past positions at which the feed is compared with a scan and a new watch is started.</summary>
    private const int Moments = 2;
    private readonly FeedReader _all = new(node, KeyRange.All, FeedPosition.Beginning), _part = new(
        node, KeyRange.Prefix(Bytes(part)), FeedPosition.Beginning);

    /// <summary>Checks after the last write that the feed was complete and in order, kept commits whole, and matches the store.</summary>
    public async Task CheckAsync(ShardForgeCluster asked, IReadOnlyList<IWorkload> workloads, Random random)
    {
        FeedPosition end = await asked.GetFeedPositionAsync();
        ChangeSet[] sets = [.. (await _all.ReachAsync(end)).Where(set => set.Position <= end)];
        HashSet<int> moments = [.. Enumerable.Range(0, Moments).Select(_ => random.Next(sets.Length)), sets.Length - 1];
        SortedDictionary<string, byte[]> replayed = new(StringComparer.Ordinal);
        for (int i = 0; i < sets.Length; i++)
        {
            List<(string Key, byte[]? Value)> changes = [.. sets[i].Changes.Select(static change => (Text(change.Key)!, change.Value))];
            foreach ((string key, byte[]? value) in changes)
            {
                if (value is null)
                    replayed.Remove(key);
                else
                    replayed[key] = value;
            }

            foreach (IWorkload workload in workloads)
            {
                if (changes.FindAll(change => change.Key.StartsWith(workload.Prefix, StringComparison.Ordinal)) is { Count: > 0 } own)
                    workload.OnCommitted(own);
            }

            if (!moments.Contains(i))
                continue;
            List<KeyValuePair<string, byte[]>> scanned = [];
            ScanOptions then = new() { AtTimestamp = i == sets.Length - 1 ? end.Timestamp : sets[i].Position.Timestamp };
            await UntilServedAsync(async () =>
            {
                scanned.Clear();
                await foreach (KeyValuePair<byte[], byte[]> entry in asked.ScanAsync(KeyRange.All, then))
                    scanned.Add(new(Text(entry.Key)!, entry.Value));
            });
            Assert.That(replayed, Is.EqualTo(scanned), $"the feed replayed up to {sets[i].Position}, and a scan as of then");
            await using FeedReader again = new(node, KeyRange.All, sets[i].Position);
            Assert.That(
                FeedReader.Show((await again.ReachAsync(end)).Where(set => set.Position <= end)),
                Is.EqualTo(FeedReader.Show(sets[(i + 1)..])), $"what was seen live, and what is read from {sets[i].Position} on");
        }

        foreach (IWorkload workload in workloads)
            workload.CheckFeed();
        ChangeSet[] parts = [.. (await _part.ReachAsync(end)).Where(set => set.Position <= end)];
        Assert.That(
            parts.SelectMany(static set => set.Changes, static (set, change) => $"{set.Position} {Text(change.Key)}={Text(change.Value)}"),
            Is.EqualTo(sets.SelectMany(
                static set => set.Changes, static (set, change) => (set.Position, Key: Text(change.Key)!, Value: Text(change.Value)))
                .Where(change => change.Key.StartsWith(part, StringComparison.Ordinal)).Select(
                    static change => $"{change.Position} {change.Key}={change.Value}")),
            "a watch of a part, and that part of a watch of everything");
    }

    public async ValueTask DisposeAsync()
    {
        await _all.DisposeAsync();
        await _part.DisposeAsync();
    }
}
