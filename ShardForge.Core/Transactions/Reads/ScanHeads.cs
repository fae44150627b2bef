using System.Runtime.CompilerServices;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Storage;
using ShardForge.Transactions.Commits;
using ShardForge.Transactions.Staging;

namespace ShardForge.Transactions.Reads;

/// <summary>Remembers how a transaction's last scans began, so that the next ones need not step over its deletes (R146).</summary>
/// <remarks>
/// A loop of <c>delete from t where id in (select id from t limit 1000)</c> would read all rows that it has deleted again for each batch,
/// because the shards still have them. So the entries that a scan has returned are kept, and the transaction's writes are applied to them.
/// The next scan from the same key returns what is left, and goes on where that one stopped. Thread-safe.
/// </remarks>
internal sealed class ScanHeads
{
    /// <summary>Stepping over fewer deleted keys than this is cheaper than asking the shards whether a range has changed.</summary>
    public const int DeletesMin = 512;

    private const int HeadsMax = 8, HeadBytesMax = 512 * 1024;

    private readonly Lock _gate = new();
    private readonly List<Head> _heads = [];        // the one that was used last comes last
    private long _version;

    /// <summary>Applies a write of the transaction.</summary>
    public void Put(in PackedWrite write)
    {
        ReadOnlySpan<byte> key = write.Key;
        lock (_gate)
        {
            _version++;
            for (int i = _heads.Count - 1; i >= 0; i--)
            {
                if (_heads[i] is not { Covered: { } covered } head || !covered.Keys.Contains(key) || !covered.Contains(key))
                    continue;
                if (!write.IsDelete)
                    head.Entries.Put(key.ToArray(), write.Value.ToArray());
                else if (head.Entries.Remove(key))
                    head.Deletes++;
                if (!write.IsDelete && head.Entries.Bytes > 2 * HeadBytesMax)
                    _heads.RemoveAt(i);
            }
        }
    }

    /// <summary>Forgets everything, because writes were rolled back.</summary>
    public void Clear()
    {
        lock (_gate)
        {
            _version++;
            _heads.Clear();
        }
    }

    /// <summary>Scans a range of a table, merged with all that the transaction has written so far.</summary>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(TransactionContext context, ClientTransaction transaction,
        PlacedRange range, Timestamp readAt, ScanOptions options, CancellationToken cancellationToken)
    {
        (OwnWrites own, long version) = (transaction.Writes.View, Volatile.Read(ref _version));
        return RunAsync(cancellationToken);

        async IAsyncEnumerable<KeyValuePair<byte[], byte[]>> RunAsync([EnumeratorCancellation] CancellationToken token)
        {
            Head? old = Take(range, options.Reverse, version);
            bool isValid = old is { Deletes: >= DeletesMin, Covered: { } covered } && range.Keys.Contains(old.Last) && old.At <= readAt
                && (old.At == readAt || await ReadValidation
                    .IsUnchangedAsync(context, transaction.Id, [], [covered], (old.At, readAt), token).ConfigureAwait(false));
            SortedMap known = isValid ? old!.Entries.ToMap() : SortedMap.Empty;
            Head head = new(range, options.Reverse, readAt, known) { Deletes = old?.Deletes ?? 0, Last = isValid ? old!.Last : null };
            PlacedRange rest = isValid ? range with { Keys = MergedScan.RangeAfter(range.Keys, old!.Last!, options.Reverse) } : range;
            Add(head, version);
            foreach (SortedMapEntry entry in known.In(KeyRange.All, options.Reverse).Take(options.Limit ?? int.MaxValue))
                yield return new(entry.Key, entry.Value!);
            if (options.Limit <= known.Count || rest.Keys.IsEmpty)
                yield break;
            bool grows = true;
            await foreach (KeyValuePair<byte[], byte[]> entry in context.Reads
                .ScanAsync(rest, readAt, own, options with { Limit = options.Limit - known.Count }, token).ConfigureAwait(false))
            {
                grows = grows && TryExtend(head, entry, version);
                yield return entry;
            }
        }
    }

    // A scan does not see later writes. So it may use, add and extend a head only while there has been none.
    private Head? Take(PlacedRange range, bool reverse, long version)
    {
        lock (_gate)
        {
            Head? head = version == _version ? _heads.Find(each => each.BeginsLike(range, reverse)) : null;
            return head is not null && _heads.Remove(head) ? head : null;
        }
    }

    private void Add(Head head, long version)
    {
        lock (_gate)
        {
            if (version != _version)
                return;

            // The lookups between two batches, as for foreign keys, must not displace the scan that finds the batches.
            if (_heads.Count == HeadsMax)
                _heads.Remove(_heads.Take(HeadsMax - 1).MinBy(static each => each.Deletes + each.Entries.Count)!);
            _heads.Add(head);
        }
    }

    private bool TryExtend(Head head, KeyValuePair<byte[], byte[]> entry, long version)
    {
        lock (_gate)
        {
            if (version != _version || head.Entries.Bytes >= HeadBytesMax || !_heads.Contains(head))
                return false;
            head.Entries.Put(entry.Key, entry.Value);
            head.Last = entry.Key;
            return true;
        }
    }

    /// <summary>All entries that the transaction sees at a timestamp, from the beginning of a scan up to a key.</summary>
    private sealed class Head(PlacedRange range, bool reverse, Timestamp at, SortedMap entries)
    {
        private PlacedRange? _covered;

        public Timestamp At => at;

        public SortedMapEditor Entries { get; } = new(entries);

        public long Deletes { get; set; }

        public byte[]? Last { get; set => (field, _covered) = (value, null); }

        public PlacedRange? Covered => Last is null ? null : _covered ??= range with
        {
            Keys = reverse ? KeyRange.Between(Last, range.Keys.End) : KeyRange.Between(range.Keys.Start, (byte[])[.. Last, 0]),
        };

        public bool BeginsLike(PlacedRange other, bool isReverse) => reverse == isReverse && range.Slots == other.Slots
            && (reverse ? range.Keys.End : range.Keys.Start).Span.SequenceEqual((reverse ? other.Keys.End : other.Keys.Start).Span);
    }
}
