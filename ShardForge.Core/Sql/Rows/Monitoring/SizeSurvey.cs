using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;
using ShardForge.Storage;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Monitoring;

/// <summary>The estimated size of one index of a table, which are named by their storage ids. Dead rows are old versions.</summary>
internal readonly record struct IndexSize(long Table, long Index, long Bytes, long Rows, long DeadRows)
{
    /// <summary>The part of <see cref="Bytes"/> that the keys take.</summary>
    public long KeyBytes { get; init; }

    public IndexSize Plus(IndexSize other) => other with
    {
        Bytes = Bytes + other.Bytes,
        KeyBytes = KeyBytes + other.KeyBytes,
        Rows = Rows + other.Rows,
        DeadRows = DeadRows + other.DeadRows,
    };
}

/// <summary>Estimates the sizes of all tables and indexes in some replicas of this node. Thread-safe.</summary>
/// <remarks>
/// One pass over each replica finds the indexes that have entries there, so empty tables cost nothing. The first 256 entries of an index
/// are counted. If there are more, the LSM engine estimates the rest, and the counted entries give the share of live rows. Other engines
/// are read to the end.
/// <para>The result of a long survey is reused for 50 times as long as the survey took, which limits surveys to 2 % of one CPU.</para>
/// </remarks>
internal sealed class SizeSurvey(TransactionContext context)
{
    private const int SampleEntries = 256, CheapEntriesMax = 20_000, ReuseTimes = 50;

    // While other nodes are silent, this one is asked for its own shards and then for theirs.
    private const int ListsKeptMax = 4;

    // This is less than the time for which another node waits for the answer.
    private static readonly TimeSpan s_refreshWait = TimeSpan.FromSeconds(1);
    private static readonly StorageScanOptions s_uncached = new() { BypassesCache = true };

    private readonly Lock _gate = new();
    private readonly List<(int[] Shards, Task<List<IndexSize>?> Sizes)> _running = [];
    private LongSurvey[] _kept = [];

    /// <returns>The sizes, or null if one of the shards has no readable replica here.</returns>
    public async Task<List<IndexSize>?> GetAsync(int[] shards, CancellationToken cancellationToken)
    {
        Task<List<IndexSize>?> survey;
        LongSurvey? kept = Array.Find(Volatile.Read(ref _kept), each => each.Shards.SequenceEqual(shards));
        if (kept is not null && context.TimeProvider.GetElapsedTime(kept.EndedAt) < kept.Duration * ReuseTimes)
            return kept.Sizes;
        lock (_gate)
        {
            _running.RemoveAll(static each => each.Sizes.IsCompleted);
            if (!_running.Exists(each => each.Shards.SequenceEqual(shards)))
                _running.Add((shards, Task.Run(() => Run(shards), CancellationToken.None)));
            survey = _running.Find(each => each.Shards.SequenceEqual(shards)).Sizes;
        }

        if (kept is not null)
            await ((Task)survey).WaitAsync(s_refreshWait, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return kept is null || survey.IsCompleted ? await survey.WaitAsync(cancellationToken).ConfigureAwait(false) : kept.Sizes;
    }

    private List<IndexSize>? Run(int[] shards)
    {
        Pass pass = new(context.Stopping);
        long begun = context.TimeProvider.GetTimestamp();
        try
        {
            if (!Array.TrueForAll(shards, id => context.FindLocalReplica?.Invoke(new ShardId(id)) is { } replica
                && replica.TryReadEngine((engine, shape) => pass.Measure(engine, shape, replica.Staged))))
            {
                return null;
            }
        }
        catch (Exception error) when (error is ShardForgeException or IOException or ObjectDisposedException or OperationCanceledException)
        {
            return null;
        }

        List<IndexSize> sizes = [.. pass.Sizes.Values];
        LongSurvey[] own = pass.EntriesRead <= CheapEntriesMax ? []
            : [new LongSurvey(shards, sizes, context.TimeProvider.GetTimestamp(), context.TimeProvider.GetElapsedTime(begun))];
        lock (_gate)
            _kept = [.. own.Concat(_kept.Where(each => !each.Shards.SequenceEqual(shards))).Take(ListsKeptMax)];
        return sizes;
    }

    private sealed record LongSurvey(int[] Shards, List<IndexSize> Sizes, long EndedAt, TimeSpan Duration);

    private sealed class Pass(CancellationToken stopping)
    {
        private byte[] _userKey = [];

        public Dictionary<(long Table, long Index), IndexSize> Sizes { get; } = [];

        public long EntriesRead { get; private set; }

        public void Measure(IStorageEngine engine, ShardShape shape, StagedTransaction[] staged)
        {
            // Staged writes come first, so that those which are published meanwhile are not missed.
            foreach (StagedTransaction transaction in staged.Where(static each => each.Phase == StagedPhase.Committed))
            {
                foreach (KeyRange keys in transaction.Ranges)
                    MeasureStaged(engine, transaction.Id, keys);
            }

            KeyRange all = MvccKey.VersionRange(NamespaceKey.Prefix(KeyNamespace.Tables, []));
            KeyRange system = MvccKey.VersionRange(SystemTables.RangeOf(0, Oids.FirstUserId - 1).Keys);

            // A table that was bulk-loaded or rewritten has a negative storage id, so users' tables lie on both sides of the system tables.
            foreach (KeyRange part in (KeyRange[])[KeyRange.Between(all.Start, system.Start), KeyRange.Between(system.End, all.End)])
            {
                using IStorageIterator entries = engine.Scan(part, s_uncached);
                for (bool hasMore = entries.MoveNext(); hasMore;)
                    hasMore = MeasureIndex(entries, engine as IRangeEstimator, shape);
            }
        }

        /// <summary>Adds the bytes of one index's committed writes that are not versions yet (R89).</summary>
        private void MeasureStaged(IStorageEngine engine, OperationId transaction, KeyRange keys)
        {
            KeyRange range = KeyRange.Between(StagedKey.Before(transaction, keys.Start.Span), StagedKey.Before(transaction, keys.End.Span));
            using IStorageIterator entries = engine.Scan(range, s_uncached);
            if (!entries.MoveNext())
                return;
            ReadOnlySpan<byte> rest = StagedKey.UserKeyOf(entries.Key).AsSpan(NamespaceKey.HeadBytes);
            (long table, long index) = (KeyEncoding.ReadInteger(ref rest), KeyEncoding.ReadInteger(ref rest));
            long bytes = entries.Key.Length + entries.Value.Length;
            double keyShare = (double)entries.Key.Length / bytes;
            if (engine is IRangeEstimator estimator)
                bytes = Math.Max(bytes, estimator.Estimate(range).Bytes);
            for (; engine is not IRangeEstimator && entries.MoveNext(); stopping.ThrowIfCancellationRequested())
                bytes += entries.Key.Length + entries.Value.Length;
            Add(new IndexSize(table, index, bytes, 0, 0), keyShare);
        }

        private void Add(IndexSize size, double keyShare) => Sizes[(size.Table, size.Index)] =
            Sizes.GetValueOrDefault((size.Table, size.Index)).Plus(size with { KeyBytes = (long)(size.Bytes * keyShare) });

        /// <summary>Measures the index of the current entry, and moves to the first entry after it.</summary>
        private bool MeasureIndex(IStorageIterator entries, IRangeEstimator? estimator, ShardShape shape)
        {
            ReadOnlySpan<byte> first = UserKeyOf(entries.Key), rest = first[NamespaceKey.HeadBytes..];
            (long table, long index) = (KeyEncoding.ReadInteger(ref rest), KeyEncoding.ReadInteger(ref rest));
            KeyRange range = MvccKey.PrefixRange(KeySpace.Version, first[..^rest.Length]);
            long count = 0, own = 0, live = 0, bytes = 0, keyBytes = 0;
            byte[] previous = [];
            bool hasMore = true;
            for (; hasMore && range.Contains(entries.Key) && (estimator is null || count < SampleEntries); hasMore = entries.MoveNext())
            {
                stopping.ThrowIfCancellationRequested();
                count++;

                // After a split, the engine still has the keys of the other half for a while.
                ReadOnlySpan<byte> key = UserKeyOf(entries.Key);
                if (!shape.Contains(key))
                    continue;
                (own, bytes, keyBytes) = (own + 1, bytes + entries.Key.Length + entries.Value.Length, keyBytes + entries.Key.Length);
                if (key.SequenceEqual(previous))
                    continue;
                previous = key.ToArray();
                live += VersionHeader.IsTombstone(entries.Value) ? 0 : 1;
            }

            EntriesRead += count;
            double keyShare = (double)keyBytes / Math.Max(1, bytes);
            if (hasMore && range.Contains(entries.Key))
            {
                RangeEstimate whole = estimator!.Estimate(range);
                (bytes, live, own) = (whole.Bytes * own / count, whole.Entries * live / count, whole.Entries * own / count);
                EntriesRead += whole.EntriesRead;
                hasMore = entries.Seek(range.End.Span);
            }

            Add(new IndexSize(table, index, bytes, live, own - live), keyShare);
            return hasMore;
        }

        private ReadOnlySpan<byte> UserKeyOf(ReadOnlySpan<byte> engineKey)
        {
            if (_userKey.Length < engineKey.Length)
                _userKey = new byte[2 * engineKey.Length];
            return MvccKey.TryReadVersion(engineKey, _userKey, out int length, out _)
                ? _userKey.AsSpan(0, length) : throw KeyEncoding.Corrupt();
        }
    }
}
