using System.Buffers;
using System.Collections.Immutable;
using ShardForge.Common;
using ShardForge.Metadata.History;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Transactions;
using ShardForge.Transactions.History;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>Deletes the key ranges of dropped tables and indexes in the background.</summary>
/// <remarks><code>
/// note        22 | 1 | due, in milliseconds | length 1 | prefix of the range
/// erasure     22 | 2 | timestamp            | length 1 | prefix of the range
/// </code>
/// <para>The transaction that drops a range writes a note that is due immediately. The first sweep deletes the range, and writes a second
/// note that is due when no older transaction can still be open. The second sweep deletes late writes and the table's epoch keys. Prefixes
/// are never reused, so it is safe for several nodes to sweep one range.</para>
/// <para>Deleting key by key needs time and disk space in proportion to the range. So a sweep stops early in a large range, and writes an
/// erasure instead. The shards remove that range as a whole, once their history limit has passed its timestamp. Backups do not need
/// the tombstones, because a restore copies only the ranges that its catalog names.</para>
/// <para>A backup chain would keep the tombstones of a small range, and so its keys, until its next backup. So that range is erased too,
/// but together with all others of the same hour, because each erasure makes the shards rewrite some SSTables.</para>
/// <para>While a shard is lost, first sweeps and erasures leave it out, and are repeated when it is back (R274).</para>
/// </remarks>
internal sealed class DroppedRangeSweeper(SchemaChangeService service)
{
    public const string TaskName = "dropped table cleanup";

    private const int TableId = 22, ErasuresId = 2;
    private const int NotesAtOnce = 256, NotesPerCommit = 64, KeysAtOnce = 4_000;

    // The size from which a range is erased instead of deleted, and the same while a disk is full.
    private const long LargeBytes = 16 * 1024 * 1024, LargeBytesOnFullDisk = 64 * 1024;

    // A key counts as this much more, because its tombstone costs about as much as an erasure's rewriting of that many bytes.
    private const int TombstoneCostBytes = 256;

    private const long SmallErasureMillisecondsMax = 3_600_000;

    private static readonly TimeSpan s_secondSweepAfter = TransactionOptions.PatientTimeoutMax + TimeSpan.FromHours(1);

    private readonly StoreClient _client = service.Client;
    private TaskCompletionSource _woken = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile bool _isWanted;

    // The erasures that are done in all shards except lost ones.
    private ImmutableHashSet<byte[]> _partlyErased = ImmutableHashSet.Create<byte[]>(KeyComparer.Instance);

    /// <summary>Returns the key of the note that is due immediately. The note's value is the prefix.</summary>
    public static byte[] NoteOf(byte[] prefix) => NoteOf(prefix, dueMilliseconds: 0);

    /// <summary>Wakes the background loop, because a note was written.</summary>
    public void Wake()
    {
        _isWanted = true;
        Interlocked.Exchange(ref _woken, new(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();
    }

    public Task RunAsync()
    {
        CancellationToken stopping = _client.Context.Stopping;

        // Each rise of the history limit changes the shard, so a round follows it, and finds the notes that have become due.
        ShardChanges changes = service.WatchSystemTables();
        RecurringTask task = new(TaskName, () => (_client.Context.IsAnyDiskFull() ? 1 : 4) * service.Round, LookAsync)
        {
            WakeUp = () => Volatile.Read(ref _woken).Task,
        };
        return _client.Context.Tasks.RepeatAsync(task, stopping);

        // After a failure, the notes remain for the next round, on this node or another.
        async Task LookAsync()
        {
            if (changes.IsSettled(out ShardPosition? position) && !_isWanted && !_client.Context.IsAnyDiskFull())
                return;
            changes.Settle(null);
            await RunRoundAsync(stopping).ConfigureAwait(false);
            changes.Settle(position);
        }
    }

    private async Task RunRoundAsync(CancellationToken stopping)
    {
        try
        {
            if (!_isWanted && !service.LeadsCatalogShard)
                return;
            _isWanted = false;
            await SweepAsync((await _client.TakeTimestampAsync(stopping).ConfigureAwait(false)).Milliseconds, stopping, skipsLost: true)
                .ConfigureAwait(false);
        }
        finally
        {
            // If the sweep has failed for lack of space, an erasure is what frees some.
            await EraseAsync(stopping).ConfigureAwait(false);
        }
    }

    /// <summary>Deletes the ranges whose notes are due at the given cluster time, and returns how many there were.</summary>
    public async Task<int> SweepAsync(long nowMilliseconds, CancellationToken cancellationToken, bool skipsLost = false)
    {
        List<KeyValuePair<byte[], byte[]>> notes =
            await ReadAsync(TableIndex.PrimaryId, nowMilliseconds, cancellationToken).ConfigureAwait(false);
        ShardRoute[] lost = skipsLost && notes.Count > 0 ? await FindLostAsync(cancellationToken).ConfigureAwait(false) : [];
        notes.RemoveAll(note => lost.Length > 0 && !note.Key.AsSpan().SequenceEqual(NoteOf(note.Value)));
        if (notes.Count == 0)
            return 0;
        await ThreadPoolYield.OffLoop();
        foreach (KeyValuePair<byte[], byte[]>[] some in notes.Chunk(_client.Context.IsAnyDiskFull() ? 1 : NotesPerCommit))
            await SweepAsync(some, nowMilliseconds, lost, cancellationToken).ConfigureAwait(false);
        Wake();
        return notes.Count;
    }

    /// <summary>Sweeps every range that was dropped before the call.</summary>
    public async Task SweepAllAsync(CancellationToken cancellationToken)
    {
        for (int count = NotesAtOnce; count == NotesAtOnce;)
        {
            long now = (await _client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false)).Milliseconds;
            count = await SweepAsync(now, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Erases what can be erased now, and returns whether no erasure up to a timestamp is left.</summary>
    public async Task<bool> TryEraseUpToAsync(Timestamp at, CancellationToken cancellationToken)
    {
        await EraseAsync(cancellationToken).ConfigureAwait(false);
        return await ReadAsync(ErasuresId, (long)at.Value + 1, cancellationToken).ConfigureAwait(false) is [];
    }

    // A dropped database leaves many small ranges, which share their deletes and one commit.
    private async Task SweepAsync(
        KeyValuePair<byte[], byte[]>[] notes, long nowMilliseconds, ShardRoute[] lost, CancellationToken cancellationToken)
    {
        List<byte[]> keys = [];
        List<StoredEntry> writes = [];
        List<byte[]> small = [];
        foreach ((byte[] note, byte[] prefix) in notes)
        {
            writes.Add(new(note, null));
            if (lost.Length > 0)
                writes.Add(new(NoteOf(prefix, dueMilliseconds: 1), prefix));
            long? bytes = await TryDeleteAsync(prefix, keys, lost, cancellationToken).ConfigureAwait(false);
            if (bytes is null)
            {
                Timestamp now = await _client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
                writes.Add(new(KeyOf(ErasuresId, (long)now.Value, prefix), prefix));
            }
            else if (bytes > 0)
            {
                small.Add(prefix);
            }

            if (note.AsSpan().SequenceEqual(NoteOf(prefix)))
                writes.Add(new(NoteOf(prefix, nowMilliseconds + (long)s_secondSweepAfter.TotalMilliseconds), prefix));
            else if (TableEpoch.PrefixOfEpochs(prefix) is { } epochs)
                await TryDeleteAsync(epochs, keys, lost, cancellationToken).ConfigureAwait(false);
        }

        try
        {
            await FlushAsync(keys, cancellationToken).ConfigureAwait(false);
        }
        catch (OverloadedException error) when (error.Reason == OverloadReason.DiskFull
            && Array.TrueForAll(notes, static note => note.Key.AsSpan().SequenceEqual(NoteOf(note.Value))))
        {
            // Not even tombstones fit. A small index must not keep the sweep from the large table that comes after it.
            Timestamp now = await _client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
            writes.AddRange(small.Select(prefix => new StoredEntry(KeyOf(ErasuresId, (long)now.Value, prefix), prefix)));
            small.Clear();
        }

        if (small.Count > 0 && _client.Context.Holds?.All.Any(static hold => hold.Kind == HoldKind.Deletes) == true)
        {
            long deletedAt = (await _client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false)).Milliseconds;
            long due = deletedAt - (deletedAt % SmallErasureMillisecondsMax) + SmallErasureMillisecondsMax;
            writes.AddRange(small.Select(prefix => new StoredEntry(KeyOf(ErasuresId, due << Timestamp.CounterBits, prefix), prefix)));
        }

        await _client.RunSystemTransactionAsync(
            (transaction, _) =>
            {
                writes.ForEach(write => transaction.PutOwned(write.Key, write.Value));
                return Task.FromResult(true);
            },
            SystemTransactions.ForDrops, cancellationToken).ConfigureAwait(false);
    }

    private Task FlushAsync(List<byte[]> keys, CancellationToken cancellationToken)
    {
        // A key comes twice if an index and its table were both dropped.
        EntryBuffer entries = new();
        if (Enumerable.Range(1, Math.Max(0, keys.Count - 1)).Any(i => ByteOrder.Instance.Compare(keys[i - 1], keys[i]) > 0))
            keys.Sort(ByteOrder.Instance);
        for (int i = 0; i < keys.Count; i++)
        {
            if (i == 0 || !UniqueKeys.IsSame(keys[i - 1], keys[i]))
                entries.Add(keys[i], []);
        }

        keys.Clear();
        return BulkEntries.WriteAsync(_client.Context, entries.Run, deletes: true, cancellationToken);
    }

    /// <summary>Erases the large ranges that nobody can read any more, if this node leads the metadata group.</summary>
    public async Task EraseAsync(CancellationToken cancellationToken)
    {
        TransactionContext context = _client.Context;
        if (context.OldestSnapshotInCluster().IsZero)
            return;
        ShardRoute[]? lost = null;
        foreach ((byte[] key, byte[] prefix) in await ReadAsync(ErasuresId, long.MaxValue, cancellationToken).ConfigureAwait(false))
        {
            await ThreadPoolYield.OffLoop();
            lost ??= await FindLostAsync(cancellationToken).ConfigureAwait(false);
            if (lost.Length > 0 && _partlyErased.Contains(key))
                continue;

            // The erasures are ordered by timestamp, so the later ones have to wait too. On a full disk, each shard does what it can.
            if (!await HistoryLimits.TryEraseAsync(context, RowSnapshot.RangeOf(prefix).Keys.Start, TimestampOf(key), lost)
                .ConfigureAwait(false))
            {
                if (context.IsAnyDiskFull())
                    continue;
                return;
            }

            _partlyErased = lost.Length > 0 ? _partlyErased.Add(key) : _partlyErased.Clear();
            if (lost.Length > 0)
                continue;
            await _client.RunSystemTransactionAsync(
                (transaction, _) =>
                {
                    transaction.Put(key, null);
                    return Task.FromResult(true);
                },
                SystemTransactions.ForDrops, cancellationToken).ConfigureAwait(false);
        }
    }

    private ValueTask<List<KeyValuePair<byte[], byte[]>>> ReadAsync(int kind, long before, CancellationToken cancellationToken)
    {
        PlacedRange range = SystemTables.RangeOf(TableId, TableId) with
        {
            Keys = NamespaceKey.Between(KeyNamespace.Tables, HeadOf(kind, 0), HeadOf(kind, before)),
        };
        return _client.ScanAsync(range, new ScanOptions { Limit = NotesAtOnce }, cancellationToken).ToListAsync(cancellationToken);
    }

    /// <summary>Adds the keys of a range to the list, and deletes them if they are many. The caller deletes the rest.</summary>
    /// <returns>The cost in bytes, or null if the range has turned out to be large, so that it is to be erased.</returns>
    private async Task<long?> TryDeleteAsync(byte[] prefix, List<byte[]> keys, ShardRoute[] lost, CancellationToken cancellationToken)
    {
        long bytes = 0, bytesMax = _client.Context.IsAnyDiskFull() ? LargeBytesOnFullDisk : LargeBytes;
        int before = keys.Count;
        foreach (SlotRange slots in SlotsWithout(lost))
        {
            await foreach ((byte[] key, byte[] value) in _client
                .ScanAsync(RowSnapshot.RangeOf(prefix) with { Slots = slots }, new ScanOptions(), cancellationToken).ConfigureAwait(false))
            {
                if ((bytes += CostOf(key, value, bytesMax)) > bytesMax)
                {
                    keys.RemoveRange(before, keys.Count - before);
                    return null;
                }

                keys.Add(key);
            }
        }

        if (keys.Count >= KeysAtOnce)
            await FlushAsync(keys, cancellationToken).ConfigureAwait(false);
        return bytes;
    }

    // On a full disk only the space counts.
    private static int CostOf(byte[] key, byte[] value, long bytesMax) =>
        key.Length + value.Length + (bytesMax == LargeBytes ? TombstoneCostBytes : 0);

    private IEnumerable<SlotRange> SlotsWithout(ShardRoute[] lost) => lost.Length == 0 ? [SlotRange.All]
        : _client.Context.Router.Maps.Current!.Shards.Where(shard => !Array.Exists(lost, each => each.Shard == shard.Shard))
            .Select(static shard => shard.Slots);

    private ValueTask<ShardRoute[]> FindLostAsync(CancellationToken cancellationToken) =>
        SilentShards.FindAsync(_client.Context, _client.Context.Router.Maps.Current!.Shards, cancellationToken);

    private static byte[] NoteOf(byte[] prefix, long dueMilliseconds) => KeyOf(TableIndex.PrimaryId, dueMilliseconds, prefix);

    private static byte[] KeyOf(int kind, long time, byte[] prefix) =>
        NamespaceKey.Create(KeyNamespace.Tables, [.. HeadOf(kind, time), (byte)prefix.Length, .. prefix], SystemTables.Slot);

    private static Timestamp TimestampOf(byte[] erasure)
    {
        ReadOnlySpan<byte> rest = NamespaceKey.BytesOf(erasure);
        KeyEncoding.ReadInteger(ref rest);
        KeyEncoding.ReadInteger(ref rest);
        return new Timestamp((ulong)KeyEncoding.ReadInteger(ref rest));
    }

    private static byte[] HeadOf(int kind, long time)
    {
        ArrayBufferWriter<byte> head = new(32);
        TableKey.AppendPrefix(head, TableId, kind);
        KeyEncoding.AppendInteger(head, time);
        return head.WrittenSpan.ToArray();
    }
}
