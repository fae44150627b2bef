using System.Numerics;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>A radix index that narrows the search among an SSTable's separators to a few neighbors, by arithmetic on the key.</summary>
/// <remarks>
/// <code>
/// word     the eight bytes of a key after the prefix common to this node's separators (AbbreviatedKey)
/// bucket   (word - first word) >> shift: evenly spread keys need a look at few words
/// </code>
/// Keys usually cluster under a few prefixes, so a crowded bucket becomes a child node whose words start after the longer prefix that its
/// separators share. Each separator keeps the word of its innermost node. Immutable.
/// </remarks>
internal sealed unsafe class SeparatorBuckets
{
    private const int BlocksPerBucket = 4, CrowdedFrom = 32, DepthMax = 8, NodeBytes = 160;

    private readonly byte[] _prefix;            // excludes the parent's prefix
    private readonly int _prefixBytes, _shift;  // the length includes the parent's prefix
    private readonly ulong _first, _last;
    private readonly int[] _starts;             // the first separator of each bucket, and the end of the last one
    private readonly SeparatorBuckets?[]? _inner;

    /// <param name="separators">The index block.</param>
    /// <param name="words">Receives one word (abbreviated key) for each separator.</param>
    public SeparatorBuckets(in BlockView separators, ulong* words) : this(separators, words, 0, separators.EntryCount, 0, 1)
    {
    }

    private SeparatorBuckets(in BlockView separators, ulong* words, int from, int end, int outerBytes, int depth)
    {
        ReadOnlySpan<byte> first = separators.RestartKey(from);
        _prefixBytes = first.CommonPrefixLength(separators.RestartKey(end - 1));
        _prefix = first[outerBytes.._prefixBytes].ToArray();
        for (int at = from; at < end; at++)
            words[at] = AbbreviatedKey.Of(separators.RestartKey(at)[_prefixBytes..]);
        (_first, _last) = (words[from], words[end - 1]);

        // Use at least two buckets, because a shift by 64 bits would not shift at all.
        int buckets = (int)BitOperations.RoundUpToPowerOf2((uint)Math.Max(2, (end - from) / BlocksPerBucket));
        _shift = Math.Max(0, 64 - BitOperations.LeadingZeroCount(_last - _first) - BitOperations.Log2((uint)buckets));
        _starts = new int[BucketOf(_last) + 2];
        for (int at = from, bucket = 0; at < end; at++)
        {
            for (; bucket <= BucketOf(words[at]); bucket++)
                _starts[bucket] = at;
        }

        _starts[^1] = end;
        MemoryBytes = NodeBytes + _prefix.Length + ((long)sizeof(int) * _starts.Length);
        for (int bucket = 0; bucket < _starts.Length - 1 && depth < DepthMax && _first != _last; bucket++)
        {
            if (_starts[bucket + 1] - _starts[bucket] < CrowdedFrom)
                continue;
            SeparatorBuckets inner = new(separators, words, _starts[bucket], _starts[bucket + 1], _prefixBytes, depth + 1);
            MemoryBytes += inner.MemoryBytes + (_inner is null ? (long)sizeof(nint) * _starts.Length : 0);
            (_inner ??= new SeparatorBuckets?[_starts.Length])[bucket] = inner;
        }
    }

    /// <summary>The approximate memory used by this node and its children.</summary>
    public long MemoryBytes { get; }

    /// <summary>
    /// Returns the range to search: separators before <c>From</c> are below the key, and those from <c>End</c> on are above it.
    /// </summary>
    /// <returns>The range, and the key's word, which is comparable with the words in that range.</returns>
    public (int From, int End, ulong Word) Narrow(ReadOnlySpan<byte> key)
    {
        for (SeparatorBuckets node = this; ;)
        {
            int[] starts = node._starts;
            if (!key.StartsWith(node._prefix))
                return NoneAt(key.SequenceCompareTo(node._prefix) < 0 ? starts[0] : starts[^1]);
            key = key[node._prefix.Length..];
            ulong word = AbbreviatedKey.Of(key);
            if (word < node._first || word > node._last)
                return NoneAt(word < node._first ? starts[0] : starts[^1]);
            int bucket = node.BucketOf(word), from = starts[bucket], end = starts[bucket + 1];
            if (end - from < CrowdedFrom || node._inner?[bucket] is not { } inner)
                return (from, end, word);
            node = inner;
        }

        static (int, int, ulong) NoneAt(int place) => (place, place, 0);
    }

    private int BucketOf(ulong word) => (int)((word - _first) >> _shift);
}
