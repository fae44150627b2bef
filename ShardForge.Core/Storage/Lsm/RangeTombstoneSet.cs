using ShardForge.Common;
using ShardForge.Storage.Lsm.Memtables;

namespace ShardForge.Storage.Lsm;

/// <summary>An index of range tombstones that finds the newest one covering a key, for a reader at any sequence number.</summary>
/// <remarks>
/// <code>
/// tombstones   1 a───────────f   2 a──c   3 b──────e            by sequence number
/// fragments    a─b 2 │ b──────e 3 │ e─f 1                       disjoint; only the newest tombstone of each
/// </code>
/// Keeping only the newest tombstone per fragment gives at most twice as many fragments as tombstones. Listing all of them per fragment
/// would grow quadratically when they nest, as when a queue is trimmed from its start. A reader that is older than the newest tombstone
/// over its key searches the newer and the older half of the set recursively; the halves are built on first use.
/// <para>A growing set is a chain, with each new piece in front of older ones (<see cref="Memtables.MemtableTombstones"/>). Immutable
/// except for the lazily built halves. Thread-safe.</para>
/// </remarks>
internal sealed class RangeTombstoneSet
{
    /// <summary>Smaller sets are searched linearly.</summary>
    private const int HalvedFrom = 32;

    private readonly RangeTombstone[] _bySequence, _fragments;
    private readonly RangeTombstoneSet? _older;
    private Halves? _halves;

    private RangeTombstoneSet(RangeTombstone[] bySequence, RangeTombstoneSet? older)
    {
        _bySequence = bySequence;
        _fragments = Fragment(bySequence);
        _older = older;
    }

    public static RangeTombstoneSet Empty { get; } = new([], null);

    public bool IsEmpty => _bySequence.Length == 0 && _older is null;

    /// <summary>All tombstones of an unchained set, oldest first.</summary>
    public ReadOnlySpan<RangeTombstone> BySequence
    {
        get
        {
            Invariant.Check(_older is null);
            return _bySequence;
        }
    }

    /// <param name="tombstones">The tombstones, in any order.</param>
    /// <param name="older">A chain of strictly older tombstones to put the new set in front of, or null.</param>
    public static RangeTombstoneSet Build(IReadOnlyCollection<RangeTombstone> tombstones, RangeTombstoneSet? older = null)
    {
        if (tombstones.Count == 0)
            return older ?? Empty;
        RangeTombstone[] bySequence = [.. tombstones];
        Array.Sort(bySequence, static (left, right) => left.Sequence.CompareTo(right.Sequence));
        return new(bySequence, older);
    }

    /// <summary>
    /// Splits tombstones into disjoint fragments in key order, each with the newest sequence number over it. Adjacent fragments of one
    /// tombstone are joined.
    /// </summary>
    /// <remarks>A sweep over the keys keeps the tombstones that cover the current key in a heap, with the newest on top.</remarks>
    public static RangeTombstone[] Fragment(ReadOnlySpan<RangeTombstone> tombstones)
    {
        if (tombstones.IsEmpty)
            return [];
        RangeTombstone[] byStart = tombstones.ToArray();
        Array.Sort(byStart, static (left, right) => left.Start.AsSpan().SequenceCompareTo(right.Start));
        List<RangeTombstone> fragments = new(byStart.Length);
        PriorityQueue<RangeTombstone, ulong> open = new();
        byte[] at = byStart[0].Start;
        for (int next = 0; next < byStart.Length || open.Count > 0;)
        {
            if (open.Count == 0)
                at = byStart[next].Start;
            for (; next < byStart.Length && byStart[next].Start.AsSpan().SequenceCompareTo(at) <= 0; next++)
                open.Enqueue(byStart[next], ulong.MaxValue - byStart[next].Sequence);
            while (open.Count > 0 && open.Peek().End.AsSpan().SequenceCompareTo(at) <= 0)
                open.Dequeue();
            if (open.Count == 0)
                continue;
            RangeTombstone newest = open.Peek();
            byte[] end = next < byStart.Length && byStart[next].Start.AsSpan().SequenceCompareTo(newest.End) < 0
                ? byStart[next].Start
                : newest.End;
            if (fragments.Count > 0 && fragments[^1].Sequence == newest.Sequence && fragments[^1].End.AsSpan().SequenceEqual(at))
                fragments[^1] = fragments[^1] with { End = end };
            else
                fragments.Add(new(at, end, newest.Sequence));
            at = end;
        }

        return fragments.ToArray();
    }

    /// <summary>
    /// Returns the sequence number of the newest tombstone over a key that a reader at <paramref name="sequence"/> sees, or 0 if there is
    /// none.
    /// </summary>
    public ulong NewestOver(ReadOnlySpan<byte> key, ulong sequence)
    {
        for (RangeTombstoneSet? piece = this; piece is not null; piece = piece._older)
        {
            if (piece.NewestHere(key, sequence) is > 0 and ulong newest)
                return newest;
        }

        return 0;
    }

    /// <summary>The same for ascending keys and an unchained set. The caller keeps <paramref name="at"/>, which starts at 0.</summary>
    public ulong NewestOver(ReadOnlySpan<byte> key, ulong sequence, ref int at)
    {
        Invariant.Check(_older is null);
        while (at < _fragments.Length && key.SequenceCompareTo(_fragments[at].End) >= 0)
            at++;
        return at == _fragments.Length || key.SequenceCompareTo(_fragments[at].Start) < 0 ? 0
            : _fragments[at].Sequence <= sequence ? _fragments[at].Sequence : NewestHere(key, sequence);
    }

    /// <summary>Returns whether a tombstone of any age covers some key that starts with <paramref name="prefix"/>.</summary>
    public bool Touches(ReadOnlySpan<byte> prefix)
    {
        for (RangeTombstoneSet? piece = this; piece is not null; piece = piece._older)
        {
            RangeTombstone[] fragments = piece._fragments;
            int after = piece.CountStartsUpTo(prefix);
            if ((after > 0 && prefix.SequenceCompareTo(fragments[after - 1].End) < 0)
                || (after < fragments.Length && fragments[after].Start.AsSpan().StartsWith(prefix)))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Returns whether a tombstone of any age covers some key of a range. A null <paramref name="end"/> means no end.</summary>
    public bool Overlaps(ReadOnlySpan<byte> start, byte[]? end)
    {
        for (RangeTombstoneSet? piece = this; piece is not null; piece = piece._older)
        {
            RangeTombstone[] fragments = piece._fragments;
            int after = piece.CountStartsUpTo(start);
            if ((after > 0 && start.SequenceCompareTo(fragments[after - 1].End) < 0)
                || (after < fragments.Length && (end is null || fragments[after].Start.AsSpan().SequenceCompareTo(end) < 0)))
            {
                return true;
            }
        }

        return false;
    }

    private ulong NewestHere(ReadOnlySpan<byte> key, ulong sequence)
    {
        if (_bySequence.Length == 0 || sequence < _bySequence[0].Sequence)
            return 0;
        ulong newest = NewestOfAll(key);
        if (newest <= sequence)
            return newest;
        if (_bySequence.Length < HalvedFrom)
            return NewestOneByOne(key, sequence);

        // Two readers may build the halves concurrently, which is harmless because the results are equal.
        Halves halves = Volatile.Read(ref _halves) ?? MakeHalves();
        newest = halves.Newer.NewestHere(key, sequence);
        return newest > 0 ? newest : halves.Older.NewestHere(key, sequence);
    }

    private Halves MakeHalves()
    {
        int middle = _bySequence.Length / 2;
        Halves halves = new(new(_bySequence[..middle], null), new(_bySequence[middle..], null));
        Volatile.Write(ref _halves, halves);
        return halves;
    }

    private ulong NewestOneByOne(ReadOnlySpan<byte> key, ulong sequence)
    {
        for (int index = _bySequence.Length - 1; index >= 0; index--)
        {
            ref readonly RangeTombstone tombstone = ref _bySequence[index];
            if (tombstone.Sequence <= sequence && key.SequenceCompareTo(tombstone.Start) >= 0 && key.SequenceCompareTo(tombstone.End) < 0)
                return tombstone.Sequence;
        }

        return 0;
    }

    private ulong NewestOfAll(ReadOnlySpan<byte> key) =>
        CountStartsUpTo(key) is > 0 and int count && key.SequenceCompareTo(_fragments[count - 1].End) < 0
            ? _fragments[count - 1].Sequence : 0;

    /// <summary>Counts the fragments that start at or before a key, by binary search.</summary>
    private int CountStartsUpTo(ReadOnlySpan<byte> key) =>
        SortedSpan.CountBefore(_fragments, key, static (fragment, key) => key.SequenceCompareTo(fragment.Start) >= 0);

    private sealed record Halves(RangeTombstoneSet Older, RangeTombstoneSet Newer);
}
