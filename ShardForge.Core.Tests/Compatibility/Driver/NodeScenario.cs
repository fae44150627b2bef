namespace ShardForge.Tests.Compatibility;

/// <summary>The writes that put every kind of stored state into a cluster's data directories.</summary>
internal static class NodeScenario
{
    private const int UserCount = 40, CounterCount = 3, CommitCount = 12, OpenCommitCount = 6, KeysPerCommit = 6, LongValueBytes = 2_500_000;
    private static readonly TimeSpan s_patience = TimeSpan.FromMinutes(1), s_prewriteTime = TimeSpan.FromSeconds(1);

    /// <summary>Writes versions, deletes, counters, appended and long values, keys with unusual bytes, and cross-shard commits.</summary>
    public static async Task WriteAsync(RecordedStore store)
    {
        for (int user = 0; user < UserCount; user++)
            await store.PutAsync(User(user), $"first of {user}");
        await store.RememberAsync();

        for (int user = 0; user < UserCount; user += 2)
            await store.PutAsync(User(user), $"second of {user}");
        for (int user = 0; user < UserCount; user += 5)
            await store.DeleteAsync(User(user));
        await store.PutAsync("long/1", SampleValue.Long(LongValueBytes, seed: 1));
        await store.PutAsync("long/2", SampleValue.Long(LongValueBytes / 50, seed: 2));
        await store.RememberAsync();

        foreach (string key in (string[])["\0", "\0\0a", "\u0001", "odd/\0", "odd/\0\u0001", "odd/\u00ff", "odd/\u00ff\u00ff", "\u00ff\u00ff"])
            await store.PutAsync(key, $"{key.Length} odd bytes");
        await store.PutAsync("empty", "");
        for (int counter = 0; counter < CounterCount; counter++)
        {
            byte[] key = SampleValue.Bytes($"counter/{counter}");
            await store.Node.AddAsync(key, 40);
            await store.Node.AddAsync(key, counter);
            store.Content[$"counter/{counter}"] = SampleValue.Text(await store.Node.GetAsync(key));
        }

        await store.Node.AppendAsync(SampleValue.Bytes("appended"), SampleValue.Bytes("one "));
        await store.Node.AppendAsync(SampleValue.Bytes("appended"), SampleValue.Bytes("two"));
        store.Content["appended"] = "one two";
        for (int commit = 0; commit < CommitCount; commit++)
        {
            SortedDictionary<string, string> writes = Group($"commit/{commit}");
            await store.CommitAsync(writes);
            foreach ((string key, string value) in writes)
                store.Content[key] = value;
        }

        await store.RememberAsync();
    }

    /// <summary>Splits the shard of a key, and writes to both halves.</summary>
    public static async Task SplitAsync(RecordedStore store)
    {
        await store.Node.SplitShardAsync(SampleValue.Bytes(User(1)));
        for (int user = 1; user < UserCount; user += 3)
            await store.PutAsync(User(user), $"after the split, {user}");
        await store.RememberAsync();
    }

    /// <summary>
    /// Kills this process while the shards hold transaction locks: decided but unresolved ones, undecided ones, and some whose transaction
    /// has not locked all its keys.
    /// </summary>
    /// <param name="store">The store to write to. Its record is complete when <paramref name="keepRecord"/> is called.</param>
    /// <param name="keepRecord">Saves the record. It is called before the last writes, because the process does not survive them.</param>
    /// <exception cref="ShardForgeException">One of the last writes failed, so the process is alive and the record is wrong.</exception>
    public static async Task KillAsync(RecordedStore store, Action keepRecord)
    {
        // Each batch waits for one key that another transaction holds, and has locked its keys in the other shards by then.
        List<Task> unanswered = [];
        foreach (bool first in (bool[])[true, false])
        {
            SortedDictionary<string, string> writes = Group(first ? "without the first" : "without the last");
            ShardForgeTransaction holder = await store.Node.BeginTransactionAsync(new TransactionOptions { Timeout = s_patience });
            await holder.GetForUpdateAsync(SampleValue.Bytes(first ? writes.Keys.First() : writes.Keys.Last()));
            unanswered.Add(store.WriteBatchAsync(writes));
            store.Undecided.Add(writes);
        }

        await Task.Delay(s_prewriteTime);

        SortedDictionary<string, string>[] answered = [.. Enumerable.Range(0, CommitCount).Select(
            static commit => Group($"last/{commit}"))];
        foreach ((string key, string value) in answered.SelectMany(static writes => writes))
            store.Content[key] = value;
        SortedDictionary<string, string>[] open = [.. Enumerable.Range(0, OpenCommitCount).Select(
            static commit => Group($"open/{commit}"))];
        store.Undecided.AddRange(open);
        keepRecord();

        await Task.WhenAll(answered.Select(store.CommitAsync));
        unanswered.AddRange(open.Select(store.CommitAsync));
        DirectoryWriter.EndProcess();
        await Task.WhenAll(unanswered);
    }

    private static string User(int user) => FormattableString.Invariant($"user/{user:00}");

    private static SortedDictionary<string, string> Group(string name)
    {
        SortedDictionary<string, string> writes = new(StringComparer.Ordinal);
        for (int key = 0; key < KeysPerCommit; key++)
            writes.Add($"{name}/{key}", $"{key} of {name}");
        return writes;
    }
}
