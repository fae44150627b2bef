using ShardForge.Common;

namespace ShardForge.Sql.Execution.Caching;

/// <summary>The <see cref="RangePiece"/>s of one index, in order. They do not overlap. Not thread-safe.</summary>
/// <remarks>Beside each are the eight bytes of its start behind the head, so a search seldom looks into a piece.</remarks>
/// <param name="head">What all keys of the index begin with.</param>
internal sealed class PieceList(byte[] head)
{
    // A new one moves half of the others.
    private const int CountMax = 65_536;

    private readonly List<byte[]> _pieces = [];
    private readonly List<ulong> _words = [];

    public bool IsFull => _pieces.Count >= CountMax;

    public long Bytes { get; private set; }

    public void Add(byte[] piece)
    {
        ReadOnlySpan<byte> start = new RangePiece(piece).Start.Span;
        int at = CountStartingBefore(start, orAt: false);
        Invariant.Check(at == 0 || new RangePiece(_pieces[at - 1]).End.Span.SequenceCompareTo(start) <= 0);
        Invariant.Check(at == _pieces.Count
            || new RangePiece(piece).End.Span.SequenceCompareTo(new RangePiece(_pieces[at]).Start.Span) <= 0);
        _pieces.Insert(at, piece);
        _words.Insert(at, WordOf(start));
        Bytes += piece.Length;
    }

    /// <summary>Takes out the piece that says something about a key.</summary>
    /// <returns>Null: there is none.</returns>
    public byte[]? RemoveAround(ReadOnlySpan<byte> key)
    {
        int at = FindEndingAfter(key);
        if (at == _pieces.Count || new RangePiece(_pieces[at]).Start.Span.SequenceCompareTo(key) > 0)
            return null;
        byte[] piece = _pieces[at];
        _pieces.RemoveAt(at);
        _words.RemoveAt(at);
        Bytes -= piece.Length;
        return piece;
    }

    /// <summary>Finds the first entries of a range.</summary>
    /// <param name="range">It has an end.</param>
    /// <param name="reverse">From the end to the start.</param>
    /// <param name="wanted">So many are enough.</param>
    /// <param name="found">Gets them, in the order of the walk.</param>
    /// <returns>The keys up to the next piece where one is missing; null: none is.</returns>
    public KeyRange? Collect(KeyRange range, bool reverse, int wanted, List<PieceSlice> found)
    {
        (ReadOnlyMemory<byte> start, ReadOnlyMemory<byte> end) = (range.Start, range.End);
        int at = reverse ? CountStartingBefore(end.Span, orAt: false) - 1 : FindEndingAfter(start.Span);
        for (; at >= 0 && at < _pieces.Count; at += reverse ? -1 : 1)
        {
            RangePiece piece = new(_pieces[at]);
            int startOrder = piece.Start.Span.SequenceCompareTo(start.Span), endOrder = piece.End.Span.SequenceCompareTo(end.Span);
            if (reverse && endOrder < 0)
                return KeyRange.Between(piece.End.Span.SequenceCompareTo(start.Span) > 0 ? piece.End : start, end);
            if (!reverse && startOrder > 0)
                return KeyRange.Between(start, piece.Start.Span.SequenceCompareTo(end.Span) < 0 ? piece.Start : end);

            int first = startOrder < 0 ? piece.CountBefore(start.Span) : 0;
            int after = endOrder > 0 ? piece.CountBefore(end.Span) : piece.Count;
            int count = Math.Min(wanted, after - first);
            found.Add(reverse ? new(_pieces[at], after - count, after) : new(_pieces[at], first, first + count));
            if ((wanted -= count) == 0 || (reverse ? startOrder <= 0 : endOrder >= 0))
                return null;
            (start, end) = reverse ? (start, piece.Start) : (piece.End, end);
        }

        return KeyRange.Between(start, end);
    }

    private int FindEndingAfter(ReadOnlySpan<byte> key) =>
        CountStartingBefore(key, orAt: true) is > 0 and int count
            ? count - (new RangePiece(_pieces[count - 1]).End.Span.SequenceCompareTo(key) > 0 ? 1 : 0) : 0;

    private int CountStartingBefore(ReadOnlySpan<byte> key, bool orAt)
    {
        ulong word = WordOf(key);
        int low = 0, high = _pieces.Count;
        while (low < high)
        {
            int middle = (low + high) >>> 1;
            int order = _words[middle] != word ? _words[middle].CompareTo(word)
                : new RangePiece(_pieces[middle]).Start.Span.SequenceCompareTo(key);
            if (order < 0 || (order == 0 && orAt))
                low = middle + 1;
            else
                high = middle;
        }

        return low;
    }

    // The end of a range may be the first key behind the index.
    private ulong WordOf(ReadOnlySpan<byte> key) => key.StartsWith(head) ? KeyWord.Of(key[head.Length..]) : ulong.MaxValue;
}
