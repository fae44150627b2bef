using System.Collections.Concurrent;
using ShardForge.Sql;
using ShardForge.Sql.AdoNet.Feed;

namespace ShardForge.Hosting.Tables;

/// <summary>A value of a cache, or the promise of one.</summary>
internal sealed class CacheEntry(byte[] key, object value)
{
    public byte[] Key => key;

    public object Value => value;

    public long UsedAt { get; set; }
}

/// <summary>The entries of a <see cref="TableCache{TKey, TValue}"/>, and how far they are known to be current. Thread-safe.</summary>
/// <remarks>
/// An entry is added before its load begins, and a load never adds one. Suppose that a row changes at 60. A load that has read it at 50
/// began before the change arrived, so the change removes its entry. An entry that is added after that is loaded after 60.
/// </remarks>
internal sealed class CacheContents(TableCacheOptions options, Type[] keyTypes, TimeProvider time)
{
    private const int KeyBytesMax = 1_024, EvictedShare = 8;

    private static readonly TimeSpan s_catchUpLimit = TimeSpan.FromSeconds(1);

    private readonly Lock _gate = new();
    private volatile Generation? _current;
    private volatile Progress _progress = new(default, 0, default);
    private string? _shape;
    private (string Names, string Ids)? _primaryKey;        // the one by which the application loads its values
    private ulong _required;

    public FeedDemand Demand { get; } = new();

    public int Count => _current?.Entries.Count ?? 0;

    /// <summary>Returns a key's entry, or null if the value cannot be cached now. The caller loads a new entry.</summary>
    public CacheEntry? Find(object key, Func<object> create, out bool isNew)
    {
        isNew = false;
        (long now, Progress progress) = (time.GetTimestamp(), _progress);
        if (_current is not { } current || progress.Position.Value < Volatile.Read(ref _required)
            || progress.Lag + time.GetElapsedTime(progress.At, now) > options.MaxStaleness
            || current.Columns.TryEncode(key) is not { Length: <= KeyBytesMax } encoded)
        {
            return null;
        }

        if (!current.Entries.TryGetValue(encoded, out CacheEntry? entry))
        {
            lock (_gate)
            {
                isNew = !current.Entries.TryGetValue(encoded, out entry);
                entry ??= current.Add(new CacheEntry(encoded, create()) { UsedAt = now }, options.Capacity);
            }
        }

        entry.UsedAt = now;
        return entry;
    }

    public void Remove(CacheEntry entry)
    {
        lock (_gate)
        {
            if (_current is { } current && current.Entries.TryRemove(KeyValuePair.Create(entry.Key, entry)))
                current.Count--;
        }
    }

    /// <summary>Forgets what a set has changed. Only the feed's thread calls this.</summary>
    /// <param name="set">The next set, of one commit.</param>
    /// <param name="clusterTime">The latest timestamp that the node knows.</param>
    /// <returns>Why nothing can be cached, if this set has brought that about.</returns>
    public string? Apply(TableChangeSet set, Timestamp clusterTime)
    {
        string? whyNot = null;
        if (set.IsReset || set.Version.Shape != _shape)
        {
            _shape = set.Version.Shape;
            whyNot = set.Version.IsHidden ? "a view that does more than select its columns has taken its name" : null;
            _current = whyNot is null && set.Version.Root is { } table
                && LookupColumns.TryCreate(table, options.KeyColumns, keyTypes, out whyNot) is { } columns
                && (whyNot = WhyKeyIsUnknown(table, set.Version.Oid)) is null ? new Generation(columns) : null;
        }
        else if (_current is { Entries.IsEmpty: false } current)
        {
            foreach (TableRow row in set.Changes.SelectMany(static change => (TableRow?[])[change.Old, change.New]).OfType<TableRow>())
            {
                if (current.Entries.TryGetValue(current.Columns.Encode(row), out CacheEntry? entry))
                    Remove(entry);
            }
        }

        Advance(new Progress(set.Position.Timestamp, time.GetTimestamp(), clusterTime.Time - set.CommittedAt));
        return whyNot;
    }

    /// <summary>Empties the cache, and keeps it empty until the next set.</summary>
    public void Suspend()
    {
        (_current, _shape) = (null, null);
        Advance(new Progress(_progress.Position, _progress.At, _progress.Lag));
    }

    /// <summary>Ensures that no later call gets a value from before a timestamp.</summary>
    public async Task CatchUpAsync(Timestamp position, CancellationToken cancellationToken)
    {
        Demand.Ask(position);
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(s_catchUpLimit);
        while (!limit.IsCancellationRequested && _progress is var seen && seen.Position < position && _current is not null)
            await seen.Passed.Task.WaitAsync(limit.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        cancellationToken.ThrowIfCancellationRequested();

        // If the feed is slow, callers load their values until it gets there.
        lock (_gate)
            Volatile.Write(ref _required, Math.Max(_required, position.Value));
    }

    // After the table has got another primary key, only the application knows whether it loads by the earlier one or by the new one.
    private string? WhyKeyIsUnknown(WatchedPart table, uint oid)
    {
        const string Remedy = "Name the columns in TableCacheOptions.KeyColumns";
        if (options.KeyColumns.Count > 0)
            return null;
        if (table.ShownPrimaryKey is not { } shown)
            return $"a view hides its primary key. {Remedy}";
        (string Names, string Ids) key =
            (string.Join(", ", shown), $"{oid} {string.Join(' ', table.Table.PrimaryKey.Columns.Select(static each => each.ColumnId))}");
        if (_primaryKey is { } known && known.Ids != key.Ids && !known.Names.Equals(key.Names, StringComparison.OrdinalIgnoreCase))
            return $"its primary key has changed from ({known.Names}) to ({key.Names}). {Remedy}";
        _primaryKey = key;
        return null;
    }

    private void Advance(Progress next) => Interlocked.Exchange(ref _progress, next).Passed.SetResult();

    /// <summary>The position up to which changes are applied, when that was, and how far it was behind the cluster then.</summary>
    private sealed record Progress(Timestamp Position, long At, TimeSpan Lag)
    {
        public TaskCompletionSource Passed { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
    }

    /// <summary>The entries since the last reset. They are read without the lock, and changed under it.</summary>
    private sealed class Generation(LookupColumns columns)
    {
        public LookupColumns Columns => columns;

        public ConcurrentDictionary<byte[], CacheEntry> Entries { get; } = new(ByteOrder.Instance);

        public int Count { get; set; }

        // Evicting many entries at once spreads the cost of finding the oldest.
        public CacheEntry Add(CacheEntry entry, int capacity)
        {
            if (Count >= capacity)
            {
                foreach (CacheEntry old in Entries.Values.OrderBy(static each => each.UsedAt).Take(1 + (capacity / EvictedShare)))
                    Count -= Entries.TryRemove(old.Key, out _) ? 1 : 0;
            }

            Count++;
            return Entries[entry.Key] = entry;
        }
    }
}
