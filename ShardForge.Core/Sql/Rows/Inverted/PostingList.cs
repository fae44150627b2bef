using System.Runtime.InteropServices;
using ShardForge.Common;
using ShardForge.Replication.Reads;

namespace ShardForge.Sql.Rows.Inverted;

/// <summary>A node of a <see cref="PostingMerge"/>. A row is named by its key without the head, and empty bytes mean the end.</summary>
internal abstract class Postings
{
    /// <summary>
    /// Returns <paramref name="row"/> if that row may match, and otherwise a later row before which none does. The rows must not decrease
    /// from call to call.
    /// </summary>
    public abstract ReadOnlySpan<byte> Advance(ReadOnlySpan<byte> row);
}

/// <summary>The rows that have one token, of which a block is in memory. The owner scans the next block into it when it runs out.</summary>
/// <param name="range">The keys of all entries.</param>
/// <param name="starved">Where the list enters itself when it is asked for a row beyond its block.</param>
/// <param name="blockMin">The number of entries that cost as much as starting a scan.</param>
internal class PostingList(KeyRange range, List<PostingList> starved, int blockMin) : Postings, IScanResult
{
    private const int BlockMax = 2_048, KeptBytesMax = 64 * 1024;

    private readonly ByteList _rows = new(), _values = new();
    private int _at, _visited, _wanted;
    private bool _isComplete, _isStarved;

    public virtual bool IsFull => _rows.Count >= _wanted;

    /// <summary>The number of entries that the next scan is to read, or null for all.</summary>
    public virtual int? Wanted => _wanted;

    /// <summary>The value of the entry that <see cref="Advance"/> has returned last.</summary>
    public ReadOnlySpan<byte> Value => _values[_at];

    protected KeyRange Range => range;

    public sealed override ReadOnlySpan<byte> Advance(ReadOnlySpan<byte> row)
    {
        int from = _at;
        while (_at < _rows.Count && _rows[_at].SequenceCompareTo(row) < 0)
            _at++;
        _visited += _at > from ? 1 : 0;
        if (_at < _rows.Count)
            return _rows[_at];
        if (_isComplete)
            return [];
        if (!_isStarved)
            starved.Add(this);
        _isStarved = true;
        return row;
    }

    /// <summary>Notes that the owner has taken the list out of the starved ones.</summary>
    public void Dismiss() => _isStarved = false;

    /// <summary>Empties the block, and returns the range to scan for the rows from <paramref name="row"/> on.</summary>
    public virtual KeyRange BeginBlock(ReadOnlySpan<byte> row)
    {
        // A list that is read row by row gets longer blocks. One that a rarer token jumps through gets shorter ones.
        _wanted = Math.Clamp(_visited * blockMin >= 2 * _rows.Count ? 4 * _wanted : _wanted / 4, blockMin, BlockMax);
        _rows.Clear(KeptBytesMax);
        _values.Clear(KeptBytesMax);
        _at = _visited = 0;

        // The range must not start at a key: a validated range counts as the transaction's own if it has written its start.
        return KeyRange.Between((byte[])[.. range.Start.Span, .. row[..Math.Max(row.Length - NamespaceKey.SlotBytes, 0)]], range.End);
    }

    public virtual void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) => Keep(key[range.Start.Length..], value);

    public virtual void EndBlock() => EndBlock(isLast: !IsFull);

    protected void EndBlock(bool isLast) => _isComplete = isLast;

    protected void Keep(ReadOnlySpan<byte> row, ReadOnlySpan<byte> value)
    {
        _rows.Add(row);
        _values.Add(value);
    }
}

/// <summary>The rows that have any token of a range. The entries are not in row order, so each block takes a pass over them.</summary>
/// <remarks>
/// The entries of one token are in row order, so a pass jumps over those before and after the block. Each jump ends a scan, and leaves the
/// list starved until the pass is complete.
/// </remarks>
internal sealed class RangePostingList(
    KeyRange range, int headBytes, List<PostingList> starved, int entriesOfScan, CancellationToken cancellationToken)
    : PostingList(range, starved, blockMin: 1)
{
    private const int BlockRowsMax = 32_768;

    private readonly List<byte[]> _found = [];
    private byte[] _first = [], _token = [];
    private byte[]? _last, _jump;
    private int _unwanted;

    public override bool IsFull => _jump is not null;

    public override int? Wanted => null;

    public override KeyRange BeginBlock(ReadOnlySpan<byte> row)
    {
        (byte[]? start, _jump, _unwanted) = (_jump, null, 0);
        if (start is not null)
            return KeyRange.Between(start, Range.End);
        base.BeginBlock(row);
        _found.Clear();
        (_first, _last) = (row.ToArray(), null);
        return Range;
    }

    public override void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        cancellationToken.ThrowIfCancellationRequested();
        int rowAt = headBytes + TokenColumn.LengthOf(key[headBytes..]);
        ReadOnlySpan<byte> row = key[rowAt..];
        bool isBefore = row.SequenceCompareTo(_first) < 0;
        if (isBefore || (_last is not null && row.SequenceCompareTo(_last) > 0))
        {
            if (++_unwanted % entriesOfScan == 0)
                JumpIfLong(key, key[..rowAt], isBefore);
            return;
        }

        _found.Add(row.ToArray());
        if (_found.Count < 2 * BlockRowsMax)
            return;
        Sort();
        _found.RemoveRange(BlockRowsMax, _found.Count - BlockRowsMax);
        _last = _found[^1];
    }

    // A jump costs a new scan, so it is made only in a token that has already wasted as much.
    private void JumpIfLong(ReadOnlySpan<byte> key, ReadOnlySpan<byte> token, bool isBefore)
    {
        if (!token.SequenceEqual(_token))
        {
            _token = token.ToArray();
            return;
        }

        byte[] target = isBefore ? [.. token, .. _first.AsSpan(0, Math.Max(_first.Length - NamespaceKey.SlotBytes, 0))]
            : KeyRange.Prefix(_token).End.ToArray();
        if (key.SequenceCompareTo(target) < 0)
            _jump = target;
    }

    public override void EndBlock()
    {
        if (_jump is not null && _jump.AsSpan().SequenceCompareTo(Range.End.Span) < 0)
            return;
        _jump = null;
        Sort();
        foreach (byte[] row in _found)
            Keep(row, []);
        _found.Clear();
        EndBlock(isLast: _last is null);
    }

    private void Sort() => CollectionsMarshal.AsSpan(_found).Sort(static (x, y) => x.AsSpan().SequenceCompareTo(y));
}
