using System.Collections.Concurrent;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Chaos;

/// <summary>
/// Writes batches and transactions of up to thousands of keys across all shards. No other call writes those keys, so the final check can
/// verify that each commit is present completely or not at all.
/// </summary>
internal sealed class BulkWorkload : IWorkload
{
    /// <summary>This workload runs only when it is selected by name, because one of its calls costs as much as a hundred others.</summary>
    public const string Name = "bulk";

    // Each transaction also writes one of these shared keys, so that some large transactions conflict and are rolled back.
    private const int Heads = 2;

    // One commit in LargeEvery is large, and so are those that begin during a split, because bugs there show only with many shards and long
    // messages.
    private const int LargeEvery = 40, SizeMax = 3_000, SmallSizeMax = 60;

    // More concurrent large commits would starve everything else on a small machine.
    private const int LargeAtATimeMax = 2;

    private readonly ConcurrentDictionary<string, Commit> _commits = new(StringComparer.Ordinal);
    private readonly HashSet<string> _delivered = new(StringComparer.Ordinal);
    private int _largeCount;

    private sealed record Commit(int Size, Outcome Outcome);

    public string Prefix => Name;

    public string Describe() => $"{_commits.Count} commits of {_commits.Values.Sum(static commit => (long)commit.Size)} keys";

    public Task PrepareAsync(ShardForgeCluster node) => Task.CompletedTask;

    public async Task CallAsync(ClientCall call)
    {
        bool isLarge = Interlocked.Increment(ref _largeCount) <= LargeAtATimeMax
            && (call.Random.Next(LargeEvery) == 0 || IsSplitting(call.Node));
        if (!isLarge)
            Interlocked.Decrement(ref _largeCount);
        int size = call.Random.Next(1, isLarge ? SizeMax : SmallSizeMax);
        bool isBatch = call.Random.Next(2) == 0;
        byte[] head = Bytes($"bulk-head{call.Random.Next(Heads)}");
        Outcome outcome = await call.AttemptAsync(() => isBatch ? WriteBatchAsync(call, size) : RunTransactionAsync(call, size, head));
        if (isLarge)
            Interlocked.Decrement(ref _largeCount);
        Assert.That(_commits.TryAdd(call.Name, new Commit(size, outcome)));
    }

    public async Task CheckAsync(ShardForgeCluster node)
    {
        Dictionary<string, int> found = new(StringComparer.Ordinal);
        await foreach (KeyValuePair<byte[], byte[]> entry in node.ScanAsync(KeyRange.Prefix(Bytes("bulk/"))))
        {
            string name = Text(entry.Value)!;
            found[name] = found.GetValueOrDefault(name) + 1;
        }

        foreach ((string name, Commit commit) in _commits)
            Check(name, commit, found.GetValueOrDefault(name), "there");
    }

    public void OnCommitted(IReadOnlyList<(string Key, byte[]? Value)> changes)
    {
        foreach (IGrouping<string, (string Key, byte[]? Value)> commit in changes.Where(static change => change.Key[4] == '/').GroupBy(
            static change => Text(change.Value)!))
        {
            Assert.That(_delivered.Add(commit.Key), $"{commit.Key} comes twice in the feed");
            Assert.That(commit.Count(), Is.EqualTo(_commits[commit.Key].Size), $"a part of {commit.Key} in the feed");
        }
    }

    public void CheckFeed()
    {
        foreach ((string name, Commit commit) in _commits)
            Check(name, commit, _delivered.Contains(name) ? commit.Size : 0, "in the feed");
    }

    private static bool IsSplitting(ShardForgeCluster node)
    {
        try
        {
            return node.Node.ClusterState.Shards.Any(static shard => shard.Split is not null);
        }
        catch (Exception error) when (error is ShardUnavailableException or ObjectDisposedException)
        {
            return false;       // it is down, or no member yet
        }
    }

    private static void Check(string name, Commit commit, int found, string where)
    {
        if (found != commit.Size && (found != 0 || commit.Outcome == Outcome.Done))
            Assert.Fail($"{found} of the {commit.Size} keys of {name} are {where}; its client was told: {commit.Outcome}");
        if (found != 0 && commit.Outcome == Outcome.NotDone)
            Assert.Fail($"{name} was told to be not written, and is {where}");
    }

    private static byte[] KeyOf(ClientCall call, int number) => Bytes($"bulk/{call.Name}/{number}");

    private static async Task WriteBatchAsync(ClientCall call, int size)
    {
        WriteBatch batch = new();
        for (int i = 0; i < size; i++)
            batch.Put(KeyOf(call, i), Bytes(call.Name));
        await call.Node.WriteAsync(batch);
    }

    private static Task RunTransactionAsync(ClientCall call, int size, byte[] head) =>
        call.Node.RunInTransactionAsync(async (transaction, token) =>
    {
        await transaction.GetAsync(head, null, token);
        await transaction.PutAsync(head, Bytes(call.Name), null, token);
        for (int i = 0; i < size; i++)
            await transaction.PutAsync(KeyOf(call, i), Bytes(call.Name), null, token);
        return 0;
    });
}
