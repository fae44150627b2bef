using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Chaos;

/// <summary>
/// The list-append workload: transactions read lists and append to some of them, and a few stay open for a long time. The history is
/// checked for strong snapshot isolation or for serializability.
/// </summary>
internal sealed class ListWorkload(IsolationLevel isolation) : IWorkload
{
    /// <summary>
    /// All transactions use the first <c>HotLists</c> lists. The rest are for long transactions, which would never commit on a list that
    /// everybody writes.
    /// </summary>
    private const int Lists = 8, HotLists = 5;
    private readonly History _history = new();
    private readonly Dictionary<string, int> _lengths = new(StringComparer.Ordinal);

    public string Prefix => "list";

    public string Describe() => $"{_history.Count} on lists ({isolation})";

    public Task PrepareAsync(ShardForgeCluster node) => Task.CompletedTask;

    public async Task CallAsync(ClientCall call)
    {
        HistoryTransaction recorded = _history.Begin();
        bool stays = call.Random.Next(8) == 0;
        switch (await call.AttemptAsync(() => AppendAsync(call, recorded, stays)))
        {
            case Outcome.Done:
                recorded.Committed();
                break;
            case Outcome.NotDone:
                recorded.Aborted();
                break;
            default:
                recorded.Unknown();
                break;
        }
    }

    public async Task CheckAsync(ShardForgeCluster node)
    {
        HistoryTransaction last = _history.Begin();
        await using ShardForgeTransaction transaction = await node.BeginTransactionAsync();
        for (int i = 0; i < Lists; i++)
            last.Read(KeyOf(i), ListOf(await transaction.GetAsync(Bytes(KeyOf(i)))));
        await transaction.CommitAsync();
        last.Committed();
        if (isolation == IsolationLevel.Serializable)
            _history.AssertSerializable();
        else
            _history.AssertSnapshotIsolated();
    }

    // Every transaction appends one element, so a missing or duplicated version shows in the lengths.
    public void OnCommitted(IReadOnlyList<(string Key, byte[]? Value)> changes)
    {
        foreach ((string key, byte[]? value) in changes)
        {
            Assert.That(
                ListOf(value), Has.Count.EqualTo(1 + _lengths.GetValueOrDefault(key)), $"{key}: a version is missing, or came twice");
            _lengths[key] = ListOf(value).Count;
        }
    }

    public void CheckFeed()
    {
    }

    private static string KeyOf(int number) => $"list{number}";

    private static List<string> ListOf(byte[]? value) => Text(value) is { Length: > 0 } text ? [.. text.Split(',')] : [];

    private async Task AppendAsync(ClientCall call, HistoryTransaction recorded, bool stays)
    {
        await using ShardForgeTransaction transaction = await call.Node.BeginTransactionAsync(
            new TransactionOptions { Isolation = isolation });
        Random random = call.Random;
        int[] lists = [.. Enumerable.Range(0, HotLists).OrderBy(_ => random.Next()).Take(1 + random.Next(3))];
        int appends = random.Next(3);
        if (stays)
            (lists, appends) = ([HotLists + random.Next(Lists - HotLists), .. lists], random.Next(2));

        // Locks are taken in any order to provoke deadlocks, and before any plain read so that the snapshot advances.
        bool locks = random.Next(3) == 0;
        for (int i = 0; i < lists.Length; i++)
        {
            byte[] key = Bytes(KeyOf(lists[i]));
            List<string> list = ListOf(locks && i < appends ? await transaction.GetForUpdateAsync(key) : await transaction.GetAsync(key));
            recorded.Read(KeyOf(lists[i]), list);
            if (i < appends)
            {
                recorded.Append(KeyOf(lists[i]), call.Name);
                await transaction.PutAsync(key, Bytes(string.Join(',', list.Append(call.Name))));
            }

            if (stays && i == 0)
                await call.PauseAsync();
        }

        if (random.Next(6) == 0)
        {
            Dictionary<string, byte[]> found = new(StringComparer.Ordinal);
            await foreach (KeyValuePair<byte[], byte[]> entry in transaction.ScanAsync(
                KeyRange.Prefix(Bytes(Prefix)), new ScanOptions { Reverse = random.Next(2) == 0 }))
                found.Add(Text(entry.Key)!, entry.Value);
            for (int i = 0; i < Lists; i++)
                recorded.Read(KeyOf(i), ListOf(found.GetValueOrDefault(KeyOf(i))));
        }

        await transaction.CommitAsync();
    }
}
