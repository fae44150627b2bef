using System.Numerics;
using System.Runtime.InteropServices;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;

namespace ShardForge.Transactions.Staging;

/// <summary>The buffered writes of tables: a log of bytes in the order of writing, with a hash index. Not thread-safe.</summary>
/// <remarks>
/// A write is an append, and a lookup is one hash. The keys are sorted only when a scan, a round or the commit needs their order.
/// <para>Earlier values of a key stay in the log. After <c>set n = 1; savepoint s; set n = 2</c> both values must be staged, because a
/// rollback to s brings the first one back (R86).</para>
/// <para>A run or a write that the journal returns is valid until the next rollback or <see cref="Clear"/>.</para>
/// </remarks>
internal sealed class WriteJournal
{
    private const byte OneByteInteger = 0x81, FirstUserTable = 100, RowTraces = 50;

    // A row with an index entry fits into the first block. So many writes share one bucket.
    private const int FirstBlockBytes = 192, FewWrites = 8;

    private readonly EntryBuffer _log = new(expectedCount: 0, FirstBlockBytes);
    private readonly List<Link> _links = [];

    // The position of each bucket's newest write, counted from 1.
    private int[] _buckets = [];
    private int _onlyBucket;
    private long _clearedCount;

    public int Count => _log.Count;

    /// <summary>The number of different keys.</summary>
    public int KeyCount { get; private set; }

    /// <summary>The size of the different keys and their last values.</summary>
    public long Bytes { get; private set; }

    /// <summary>The estimated memory of the listed writes.</summary>
    public long MemoryBytes { get; private set; }

    /// <summary>The writes, oldest first.</summary>
    public WriteRun Entries => _log.Run;

    /// <summary>The present moment, for <see cref="IsWrittenSince"/>.</summary>
    public long Position => _clearedCount + Count;

    /// <summary>Whether a key belongs to a user's table, or is a row trace. The catalog and user keys always stay in the buffer.</summary>
    public static bool IsStageable(ReadOnlySpan<byte> key) => NamespaceKey.NamespaceOf(key) == KeyNamespace.Tables
        && key[NamespaceKey.HeadBytes..] is not [OneByteInteger, < FirstUserTable and not RowTraces, ..];

    public bool Contains(ReadOnlySpan<byte> key) => Find(key) != 0;

    /// <summary>Whether a key has a write from after a <see cref="Position"/> that no rollback has passed.</summary>
    public bool IsWrittenSince(ReadOnlySpan<byte> key, long position) => Find(key) is not 0 and int at && _clearedCount + at > position;

    /// <summary>Looks up the last write of a key.</summary>
    public bool TryGet(scoped ReadOnlySpan<byte> key, out PackedWrite write)
    {
        int found = Find(key);
        write = found == 0 ? default : Entries.Read(found - 1);
        return found != 0;
    }

    public void Clear()
    {
        // The first round of a transaction is far larger than the later ones.
        _buckets = _buckets.Length > 8 * Count ? [] : _buckets;
        Array.Clear(_buckets);
        _clearedCount += Count;
        _links.Clear();
        _log.Truncate(0);
        (_onlyBucket, KeyCount, Bytes, MemoryBytes) = (0, 0, 0, 0);
    }

    /// <param name="write">The write, which is copied.</param>
    /// <param name="savepoint">The number of the last savepoint that was set before it.</param>
    public void Add(scoped in PackedWrite write, int savepoint)
    {
        if (Count >= Math.Max(FewWrites, _buckets.Length))
            Grow();
        int hash = HashOf(write.Key);
        ref int bucket = ref BucketOf(hash);
        Link link = new(hash, bucket, savepoint);
        Tally(write, link, sign: 1);
        _links.EnsureCapacity(_links.Count + 1);
        _log.Add(write);
        _links.Add(link);
        bucket = Count;
    }

    /// <summary>Removes the writes that were made after a savepoint.</summary>
    public void RollbackTo(long savepoint)
    {
        for (; _links is [.., var last] && last.Savepoint >= savepoint; _links.RemoveAt(_links.Count - 1))
        {
            Tally(Entries.Read(_links.Count - 1), last, sign: -1);
            BucketOf(last.Hash) = last.Next;
        }

        _log.Truncate(_links.Count);
    }

    /// <summary>Copies the writes from a position on into a sorted map.</summary>
    public void CopyTo(SortedMapEditor ordered, int first)
    {
        // The map takes ascending keys with one comparison in each level.
        WriteRun run = Count - first > FewWrites ? InKeyOrder(first, withEarlier: false) : Entries[first..];
        for (int i = 0; i < run.Length; i++)
            ordered.Put(run.KeyAt(i).ToArray(), run.Read(i).CopyValue());
    }

    /// <summary>Returns the last write of each key, in key order.</summary>
    /// <param name="first">The position of the first write to consider.</param>
    /// <param name="withEarlier">Whether a key's last write before each savepoint is included too, oldest first.</param>
    public WriteRun InKeyOrder(int first, bool withEarlier)
    {
        long[] places = Entries.Places[first..].ToArray();
        WriteRun all = new(Entries.Blocks, places, first: 0, places.Length);
        if (!RunSort.Sort(all.Blocks, places) || KeyCount == Count)
            return all;
        int kept = 0;
        for (int i = 0; i < places.Length; i++)
        {
            if (i + 1 == places.Length || !all.KeyAt(i + 1).SequenceEqual(all.KeyAt(i))
                || (withEarlier && SavepointOf(places[i + 1]) != SavepointOf(places[i])))
            {
                places[kept++] = places[i];
            }
        }

        return all[..kept];
    }

    /// <summary>Returns the number of the last savepoint before the write at one of the <see cref="WriteRun.Places"/>.</summary>
    public int SavepointOf(long place) =>
        _links[_links[0].Savepoint == _links[^1].Savepoint ? 0 : Entries.Places.BinarySearch(place)].Savepoint;

    private static int HashOf(ReadOnlySpan<byte> key) => unchecked((int)KeyComparer.Hash(key));

    private ref int BucketOf(int hash) => ref _buckets.Length == 0 ? ref _onlyBucket : ref _buckets[hash & (_buckets.Length - 1)];

    // Returns the position of the key's newest write, counted from 1, or 0 if it has none.
    private int Find(ReadOnlySpan<byte> key) => Count > 0 && HashOf(key) is var hash ? Find(BucketOf(hash), hash, key) : 0;

    private int Find(int next, int hash, ReadOnlySpan<byte> key)
    {
        ReadOnlySpan<Link> links = CollectionsMarshal.AsSpan(_links);
        while (next != 0 && (links[next - 1].Hash != hash || !key.SequenceEqual(Entries.KeyAt(next - 1))))
            next = links[next - 1].Next;
        return next;
    }

    private void Grow()
    {
        _buckets = new int[BitOperations.RoundUpToPowerOf2((uint)(4 * Count))];
        Span<Link> links = CollectionsMarshal.AsSpan(_links);
        for (int i = 0; i < links.Length; i++)
        {
            ref int bucket = ref BucketOf(links[i].Hash);
            (links[i], bucket) = (links[i] with { Next = bucket }, i + 1);
        }
    }

    // Counts the newest write in, or out again.
    private void Tally(scoped in PackedWrite write, Link link, int sign)
    {
        int replaced = Find(link.Next, link.Hash, write.Key);
        KeyCount += replaced == 0 ? sign : 0;
        Bytes += sign * (write.Bytes - (replaced == 0 ? 0 : Entries.Read(replaced - 1).Bytes));
        MemoryBytes += sign * TransactionMemory.OfWrites(1, write.Bytes);
    }

    /// <summary><paramref name="Next"/> is the position of the next older write in the bucket, counted from 1, or 0 for none.</summary>
    private readonly record struct Link(int Hash, int Next, int Savepoint);
}
