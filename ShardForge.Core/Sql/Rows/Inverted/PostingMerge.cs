using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Rows.Inverted;

internal enum MergeOutcome
{
    /// <summary>The merge has skipped some rows.</summary>
    Moved,

    /// <summary>The lists in <see cref="PostingMerge.Starved"/> need their next blocks.</summary>
    Starved,

    /// <summary>The row at <see cref="PostingMerge.RowKey"/> satisfies the query.</summary>
    Match,

    End,
}

/// <summary>Finds the rows that satisfy a token query, in key order, by merging its posting lists. It does no I/O itself.</summary>
/// <remarks>
/// The lists leapfrog. For <c>a and b</c> with a = {1, 2, 3, …} and b = {700}, the merge asks for row 1, and b answers 700. List a is
/// then read from 700 on, so the work depends on the rarest token. A list whose block has run out answers "maybe", and is scanned only if
/// no other list rejects the row.
/// </remarks>
internal sealed class PostingMerge
{
    private readonly byte[] _head;
    private readonly int _rowHeadBytes, _blockMin;
    private readonly CancellationToken _cancellation;
    private readonly Dictionary<byte[], PostingList> _lists = new(ByteOrder.Instance);
    private readonly List<PostingList> _ranges = [];
    private readonly Postings _root;
    private byte[] _key;
    private int _keyBytes;

    /// <param name="query">A query that does not hold for all rows.</param>
    /// <param name="head">See <see cref="InvertedLayout.Head"/>.</param>
    /// <param name="rowHeadBytes">The length of <see cref="InvertedLayout.RowHead"/>.</param>
    /// <param name="start">A lower bound for the keys of the rows, which starts with their head.</param>
    /// <param name="blockMin">The number of entries that cost as much as starting a scan.</param>
    /// <param name="cancellationToken">Ends a pass over a range of tokens.</param>
    public PostingMerge(
        TokenQuery query, byte[] head, int rowHeadBytes, ReadOnlySpan<byte> start, int blockMin, CancellationToken cancellationToken)
    {
        (_head, _rowHeadBytes, _blockMin, _cancellation) = (head, rowHeadBytes, blockMin, cancellationToken);
        _key = [.. start, 0];
        _keyBytes = Math.Max(start.Length, rowHeadBytes + 1);
        _root = Build(query);
    }

    public List<PostingList> Starved { get; } = [];

    /// <summary>The key of the matching row, or else a lower bound for the keys of the rows that remain.</summary>
    public ReadOnlySpan<byte> RowKey => _key.AsSpan(0, _keyBytes);

    /// <summary>The same without the head.</summary>
    public ReadOnlySpan<byte> Row => _key.AsSpan(_rowHeadBytes.._keyBytes);

    /// <summary>Lists that must be loaded at each match, because the caller reads their values.</summary>
    public PostingList[] Watched { get; set; } = [];

    /// <summary>The memory of the blocks.</summary>
    public long MemoryBytes => _lists.Values.Concat(_ranges).Sum(static list => list.Block.MemoryBytes);

    public PostingList ListOf(byte[] token) => _lists.TryGetValue(token, out PostingList? known) ? known
        : _lists[token] = new TokenPostingList(KeyRange.Prefix((byte[])[.. _head, .. token]), Starved, _blockMin);

    public MergeOutcome Step()
    {
        foreach (PostingList list in Starved)
            list.Dismiss();
        Starved.Clear();
        ReadOnlySpan<byte> row = Row, next = _root.Advance(row);
        if (next.IsEmpty)
            return MergeOutcome.End;
        if (next.SequenceEqual(row))
        {
            foreach (PostingList list in Watched)
                list.Advance(row);
            return Starved.Count > 0 ? MergeOutcome.Starved : MergeOutcome.Match;
        }

        _keyBytes = _rowHeadBytes + next.Length;
        if (_key.Length <= _keyBytes)
            Array.Resize(ref _key, 2 * _keyBytes);
        next.CopyTo(_key.AsSpan(_rowHeadBytes));
        return MergeOutcome.Moved;
    }

    /// <summary>Moves past the row that has matched.</summary>
    public void Pass() => _key[_keyBytes++] = 0;

    private Postings Build(TokenQuery query) => StackGuard.Descend(query) switch
    {
        OneToken one => ListOf(one.Token),
        TokenRange range => ListOf(range),
        TokenGroup all when all.Needed == all.Parts.Length => new AllOf(Array.ConvertAll(all.Parts, Build)),
        TokenGroup some => new SomeOf(some.Needed, Array.ConvertAll(some.Parts, Build)),
    };

    private PostingList ListOf(TokenRange range)
    {
        KeyRange keys = KeyRange.Between((byte[])[.. _head, .. range.Start], (byte[])[.. _head, .. range.End]);
        _ranges.Add(new RangePostingList(keys, _head.Length, Starved, _blockMin, _cancellation));
        return _ranges[^1];
    }

    private sealed class AllOf(Postings[] parts) : Postings
    {
        public override ReadOnlySpan<byte> Advance(ReadOnlySpan<byte> row)
        {
            StackGuard.Check();
            for (int i = 0; i < parts.Length; i++)
            {
                ReadOnlySpan<byte> next = parts[i].Advance(row);
                if (next.SequenceEqual(row))
                    continue;

                // The parts that reject most rows end up first.
                (parts[0], parts[i]) = (parts[i], parts[0]);
                return next;
            }

            return row;
        }
    }

    private sealed class SomeOf(int needed, Postings[] parts) : Postings
    {
        public override ReadOnlySpan<byte> Advance(ReadOnlySpan<byte> row)
        {
            StackGuard.Check();
            int count = 0;
            ReadOnlySpan<byte> lowest = [];
            foreach (Postings part in parts)
            {
                ReadOnlySpan<byte> next = part.Advance(row);
                if (next.SequenceEqual(row))
                    count++;
                else if (!next.IsEmpty && (lowest.IsEmpty || next.SequenceCompareTo(lowest) < 0))
                    lowest = next;
            }

            // The parts that have this row are too few by themselves, so a match needs one of the others.
            return count >= needed ? row : lowest;
        }
    }
}
