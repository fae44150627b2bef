namespace ShardForge.Tests.Simulation;

/// <summary>Calls that the key-value API must refuse, each with the documented exception and without writing anything.</summary>
internal static class InvalidCalls
{
    private const string Key = "invalid/key", Text = "invalid/text";

    private static readonly Type s_argument = typeof(ArgumentException), s_limit = typeof(LimitExceededException);
    private static readonly Type s_state = typeof(InvalidOperationException);
    private static readonly byte[] s_key = "invalid/key"u8.ToArray(), s_huge = new byte[Limits.Default.ValueBytesMax + 1];
    private static readonly TimeSpan s_second = TimeSpan.FromSeconds(1);

    public static Task MakeAsync(Client client) => client.CallAsync("makes invalid calls", CallKind.Writes, _ => MakeSomeAsync(client));

    private static async Task MakeSomeAsync(Client client)
    {
        ShardForgeCluster db = client.Db;
        TransactionOptions options = new() { Timeout = TimeSpan.FromMinutes(5) };
        await using ShardForgeTransaction open = await db.BeginTransactionAsync(options), ended = await db.BeginTransactionAsync(options);
        await using ShardForgeTransaction past = await db.BeginTransactionAsync(options with { AtTimestamp = open.SnapshotTimestamp });
        (TransactionSavepoint foreign, TransactionSavepoint first) = (ended.SetSavepoint(), open.SetSavepoint());
        TransactionSavepoint removed = open.SetSavepoint();
        open.RollbackTo(first);
        await (client.Dice.OneIn(2) ? ended.CommitAsync() : ended.RollbackAsync());

        IKeyValueStore store = client.Dice.Pick<IKeyValueStore>(db, open);
        (Type badKeyError, ReadOnlyMemory<byte> badKey) = client.Dice.OneIn(2) ? (s_argument, NamespaceKey.Reserved.Start)
            : (s_limit, s_huge.AsMemory(0, Limits.Default.KeyBytesMax + 1));
        Timestamp now = open.SnapshotTimestamp, future = new(Timestamp.Max.Value / 4 * 3);
        ReadOptions stale = new() { MaxStaleness = s_second }, brief = new() { MaxStaleness = TimeSpan.Zero };
        WriteOptions expiring = new() { TimeToLive = s_second };
        (Type, Func<Task>)[] calls =
        [
            (badKeyError, async () => await store.GetAsync(badKey)),
            (badKeyError, async () => await store.PutAsync(badKey, s_key)),
            (badKeyError, async () => await store.DeleteAsync(badKey)),
            (badKeyError, async () => await db.GetManyAsync([s_key, badKey])),
            (badKeyError, async () => await open.GetManyAsync([s_key, badKey])),
            (badKeyError, async () => await open.GetForUpdateAsync(badKey)),
            (badKeyError, async () => await db.WriteAsync(new WriteBatch().Put(s_key, s_key).Delete(badKey))),
            (badKeyError, async () => await db.CompareAndSetAsync(badKey, null, s_key)),
            (badKeyError, async () => await db.AddAsync(badKey, 1)),
            (s_argument, async () => await store.ScanAsync(NamespaceKey.Reserved).CountAsync()),
            (s_argument, async () => await db.DeleteRangeAsync(NamespaceKey.Reserved)),
            (s_limit, async () => await store.PutAsync(s_key, s_huge)),
            (s_limit, async () => await db.WriteAsync(new WriteBatch().Put(s_key, s_huge))),
            (s_limit, async () => await db.CompareAndSetAsync(s_key, null, s_huge)),
            (s_limit, async () => await db.AppendAsync(s_key, s_huge)),
            (s_argument, async () => await store.DeleteAsync(s_key, expiring)),
            (s_argument, async () => await store.PutAsync(s_key, s_key, new WriteOptions { TimeToLive = -s_second })),
            (s_argument, async () => await db.CompareAndSetAsync(s_key, null, null, expiring, CancellationToken.None)),
            (s_argument, async () => await store.GetAsync(s_key, brief)),
            (s_argument, async () => await store.GetAsync(s_key, stale with { AtTimestamp = now })),
            (s_argument, async () => await store.GetAsync(s_key, new ReadOptions { At = now.Time, AtTimestamp = now })),
            (s_argument, async () => await store.GetAsync(s_key, new ReadOptions { AtTimestamp = future })),
            (s_argument, async () => await db.GetManyAsync([Key], stale with { At = now.Time })),
            (s_argument, async () => await store.ScanAsync(Key, new() { MaxStaleness = s_second, AtTimestamp = now }).CountAsync()),
            (s_argument, async () => await store.ScanAsync(Key, new() { At = now.Time.AddYears(1) }).CountAsync()),
            (s_argument, async () => await store.ScanAsync(Key, new() { Limit = -1 }).CountAsync()),
            (s_argument, async () => await db.WatchAsync(Key, new(future)).AnyAsync()),
            (s_argument, () => Task.Run(() => open.RollbackTo(foreign))),
            (s_state, () => Task.Run(() => open.RollbackTo(removed))),
            (s_state, async () => await ended.PutAsync(Key, Key)),
            (s_state, async () => await ended.GetAsync(Key)),
            (s_state, async () => await ended.CommitAsync()),
            (s_state, async () => await past.PutAsync(Key, Key)),
            (s_state, async () => await past.GetForUpdateAsync(Key)),
            (typeof(ShardForgeException), () => AddToTextAsync(db)),
        ];
        foreach (int number in client.Dice.Some(Enumerable.Range(0, calls.Length), 12))
            await RefuseAsync(number, calls[number].Item1, calls[number].Item2);
        await open.CommitAsync();
        if (await db.GetAsync(Key) is not null)
            Report.Fail($"An invalid call has written {Key}.");
    }

    private static async Task AddToTextAsync(ShardForgeCluster db)
    {
        await db.PutAsync(Text, "no number");
        await db.AddAsync(Text, 1);
    }

    // Any other error is left to the judge.
    private static async Task RefuseAsync(int number, Type due, Func<Task> call)
    {
        try
        {
            await call();
        }
        catch (Exception error) when (error.GetType() == due || (due == s_argument && error is ArgumentException))
        {
            return;
        }

        Report.Fail($"The invalid call {number} has succeeded, although it must throw {due.Name}.");
    }
}
