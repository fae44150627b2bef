using System.Buffers;
using System.Numerics;
using System.Runtime.InteropServices;
using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Storage;

namespace ShardForge.Transactions.Staging;

/// <summary>A buffered write, and the number of the last savepoint that was set before it.</summary>
/// <remarks><paramref name="Next"/> is the position of the next older write in its hash bucket, counted from 1, or 0 for none.</remarks>
internal readonly record struct JournalEntry(byte[] Key, byte[]? Value, int Savepoint, int Next);

/// <summary>The buffered writes that may be staged: a log in the order of writing, with a hash index. Not thread-safe.</summary>
/// <remarks>
/// A write is an append, and a lookup is one hash. The keys are sorted only when a scan, a round or the commit needs their order.
/// <para>Earlier values of a key stay in the log. After <c>set n = 1; savepoint s; set n = 2</c> both values must be staged, because a
/// rollback to s brings the first one back (R86).</para>
/// </remarks>
internal sealed class WriteJournal
{
    private const byte OneByteInteger = 0x81, FirstUserTable = 100, RowTraces = 50;

    // This many writes are cheaper to compare with each other than to hash or to abbreviate.
    private const int FewWrites = 8;

    private readonly List<JournalEntry> _entries = [];

    // The position of each bucket's newest write, counted from 1. A short log has only one bucket.
    private int[] _buckets = [];
    private int _onlyBucket;

    public int Count => _entries.Count;

    /// <summary>The number of different keys.</summary>
    public int KeyCount { get; private set; }

    /// <summary>The size of the different keys and their last values.</summary>
    public long Bytes { get; private set; }

    /// <summary>The estimated memory of the listed writes.</summary>
    public long MemoryBytes { get; private set; }

    /// <summary>The writes, oldest first.</summary>
    public ReadOnlySpan<JournalEntry> Entries => CollectionsMarshal.AsSpan(_entries);

    /// <summary>Whether a key belongs to a user's table, or is a row trace. The catalog and user keys always stay in the buffer.</summary>
    public static bool IsStageable(ReadOnlySpan<byte> key) => NamespaceKey.NamespaceOf(key) == KeyNamespace.Tables
        && key[NamespaceKey.HeadBytes..] is not [OneByteInteger, < FirstUserTable and not RowTraces, ..];

    /// <summary>Looks up the last write of a key. A null value is a delete.</summary>
    public bool TryGet(ReadOnlySpan<byte> key, out byte[]? value)
    {
        int found = Find(BucketOf(key), key);
        value = found == 0 ? null : Entries[found - 1].Value;
        return found != 0;
    }

    public void Clear()
    {
        // The first round of a transaction is far larger than the later ones.
        _buckets = _buckets.Length > 8 * Count ? [] : _buckets;
        Array.Clear(_buckets);
        _entries.Clear();
        (_onlyBucket, KeyCount, Bytes, MemoryBytes) = (0, 0, 0, 0);
    }

    public void Add(byte[] key, byte[]? value, int savepoint)
    {
        if (Count >= Math.Max(FewWrites, _buckets.Length))
            Grow();
        ref int bucket = ref BucketOf(key);
        JournalEntry entry = new(key, value, savepoint, bucket);
        Tally(entry, sign: 1);
        _entries.Add(entry);
        bucket = Count;
    }

    /// <summary>Removes the writes that were made after a savepoint.</summary>
    public void RollbackTo(long savepoint)
    {
        for (; _entries is [.., var last] && last.Savepoint >= savepoint; _entries.RemoveAt(_entries.Count - 1))
        {
            Tally(last, sign: -1);
            BucketOf(last.Key) = last.Next;
        }
    }

    /// <summary>Puts the writes from a position on into a sorted map.</summary>
    public void CopyTo(SortedMapEditor ordered, int first)
    {
        // The map takes ascending keys with one comparison in each level.
        int[]? order = Count - first > FewWrites ? Sort(first) : null;
        for (int i = first; i < Count; i++)
        {
            JournalEntry entry = Entries[order?[i - first] ?? i];
            ordered.Put(entry.Key, entry.Value);
        }
    }

    /// <summary>
    /// Returns the positions of the writes by key, and then oldest first. Of a key's writes between two savepoints, only the last is kept.
    /// </summary>
    public ReadOnlySpan<int> InKeyOrder()
    {
        int[] order = Sort(first: 0);
        if (KeyCount == Count)
            return order;
        ReadOnlySpan<JournalEntry> entries = Entries;
        int kept = 0;
        for (int i = 0; i < order.Length; i++)
        {
            if (i + 1 == order.Length || entries[order[i + 1]].Savepoint != entries[order[i]].Savepoint
                || !entries[order[i + 1]].Key.AsSpan().SequenceEqual(entries[order[i]].Key))
            {
                order[kept++] = order[i];
            }
        }

        return order.AsSpan(0, kept);
    }

    private int[] Sort(int first)
    {
        int[] order = new int[Count - first];
        for (int i = 0; i < order.Length; i++)
            order[i] = first + i;
        ulong[] words = ArrayPool<ulong>.Shared.Rent(order.Length);
        Sort(order, words.AsSpan(0, order.Length), levelsLeft: 4);
        ArrayPool<ulong>.Shared.Return(words);
        return order;
    }

    // Sorts by the eight bytes after the common prefix, and then each run of ties in the same way.
    private void Sort(Span<int> order, Span<ulong> words, int levelsLeft)
    {
        if (order.Length <= FewWrites || levelsLeft == 0)
        {
            order.Sort(Compare);
            return;
        }

        ReadOnlySpan<JournalEntry> entries = Entries;
        ReadOnlySpan<byte> common = entries[order[0]].Key;
        foreach (int at in order)
            common = common[..common.CommonPrefixLength(entries[at].Key)];
        for (int i = 0; i < order.Length; i++)
            words[i] = AbbreviatedKey.Of(entries[order[i]].Key.AsSpan(common.Length));
        words.Sort(order);
        for (int start = 0, end; start < order.Length; start = end)
        {
            for (end = start + 1; end < order.Length && words[end] == words[start];)
                end++;
            if (end - start > 1)
                Sort(order[start..end], words[start..end], end - start == order.Length ? 0 : levelsLeft - 1);
        }
    }

    private Comparison<int> Compare => field ??= (left, right) =>
        Entries[left].Key.AsSpan().SequenceCompareTo(Entries[right].Key) is not 0 and int order ? order : left - right;

    private ref int BucketOf(ReadOnlySpan<byte> key) =>
        ref _buckets.Length == 0 ? ref _onlyBucket : ref _buckets[(int)(KeyComparer.Hash(key) & (uint)(_buckets.Length - 1))];

    // Returns the position of the key's newest write in a chain, counted from 1, or 0 if it has none.
    private int Find(int next, ReadOnlySpan<byte> key)
    {
        ReadOnlySpan<JournalEntry> entries = Entries;
        while (next != 0 && !key.SequenceEqual(entries[next - 1].Key))
            next = entries[next - 1].Next;
        return next;
    }

    private void Grow()
    {
        _buckets = new int[BitOperations.RoundUpToPowerOf2((uint)(4 * Count))];
        Span<JournalEntry> entries = CollectionsMarshal.AsSpan(_entries);
        for (int i = 0; i < entries.Length; i++)
        {
            ref int bucket = ref BucketOf(entries[i].Key);
            (entries[i], bucket) = (entries[i] with { Next = bucket }, i + 1);
        }
    }

    // Counts the newest write in, or out again.
    private void Tally(in JournalEntry entry, int sign)
    {
        int bytes = entry.Key.Length + (entry.Value?.Length ?? 0), replaced = Find(entry.Next, entry.Key);
        KeyCount += replaced == 0 ? sign : 0;
        Bytes += sign * (replaced == 0 ? bytes : bytes - entry.Key.Length - (Entries[replaced - 1].Value?.Length ?? 0));
        MemoryBytes += sign * TransactionMemory.OfWrites(1, bytes);
    }
}
