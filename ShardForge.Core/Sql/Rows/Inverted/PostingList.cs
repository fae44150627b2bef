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

/// <summary>A list of rows of which a block is in memory. The owner scans the next block into it when it runs out.</summary>
/// <param name="starved">Where the list enters itself when it is asked for a row beyond its block.</param>
internal abstract class PostingList(List<PostingList> starved) : Postings, IScanResult
{
    private int _at;
    private bool _isLoaded, _isComplete, _isStarved;

    public abstract bool IsFull { get; }

    /// <summary>The number of entries that the next scan is to read, or null for all.</summary>
    public abstract int? Wanted { get; }

    /// <summary>The value of the entry that <see cref="Advance"/> has returned last.</summary>
    public ReadOnlySpan<byte> Value => Block.ValueAt(_at);

    public PostingBlock Block { get; } = new();

    /// <summary>How often <see cref="Advance"/> has moved on to another entry of the block.</summary>
    protected int Visited { get; private set; }

    public sealed override ReadOnlySpan<byte> Advance(ReadOnlySpan<byte> row)
    {
        if (_isLoaded)
        {
            (int from, _at) = (_at, Block.Find(_at, row));
            if (_at < Block.Count)
            {
                Visited += _at > from ? 1 : 0;
                return Block.RowAt(_at);
            }

            if (_isComplete)
                return [];
        }

        if (!_isStarved)
            starved.Add(this);
        _isStarved = true;
        return row;
    }

    /// <summary>Notes that the owner has taken the list out of the starved ones.</summary>
    public void Dismiss() => _isStarved = false;

    /// <summary>Returns the range to scan for the rows from <paramref name="row"/> on.</summary>
    public abstract KeyRange BeginBlock(ReadOnlySpan<byte> row);

    public abstract void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value);

    public abstract void EndBlock();

    protected void Clear(int expectedCount)
    {
        Block.Clear(expectedCount);
        (_at, Visited, _isLoaded) = (0, 0, false);
    }

    protected void EndBlock(bool isLast) => (_isLoaded, _isComplete) = (true, isLast);
}

/// <summary>The rows that have one token.</summary>
/// <param name="range">The keys of all entries.</param>
/// <param name="starved">See <see cref="PostingList"/>.</param>
/// <param name="entriesOfScan">The number of entries that cost as much as starting a scan.</param>
internal sealed class TokenPostingList(KeyRange range, List<PostingList> starved, int entriesOfScan) : PostingList(starved), IPrefixResult
{
    private const int BlockMin = 4, BlockMax = 2_048, ScansOfBlockMax = 32;

    private int _wanted;

    public override bool IsFull => Block.Count >= _wanted;

    public override int? Wanted => _wanted;

    public ReadOnlySpan<byte> Prefix => range.Start.Span;

    public override KeyRange BeginBlock(ReadOnlySpan<byte> row)
    {
        // A list gets longer blocks while a scan for each visited entry would cost more, and otherwise shorter ones.
        int next = _wanted == 0 ? entriesOfScan : Visited * entriesOfScan >= Block.Count ? 4 * _wanted : _wanted / 4;
        _wanted = Math.Clamp(next, Math.Max(entriesOfScan / 4, BlockMin), Math.Min(ScansOfBlockMax * entriesOfScan, BlockMax));
        Clear(_wanted);

        // The range must not start at a key: a validated range counts as the transaction's own if it has written its start.
        return KeyRange.Between((byte[])[.. Prefix, .. row[..Math.Max(row.Length - NamespaceKey.SlotBytes, 0)]], range.End);
    }

    public override void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) => Block.Add(key[range.Start.Length..], value);

    public bool AddRest(ReadOnlySpan<byte> rest, ReadOnlySpan<byte> value)
    {
        Block.Add(rest, value);
        return !IsFull;
    }

    public override void EndBlock() => EndBlock(isLast: !IsFull);
}

/// <summary>The rows that have any token of a range. The entries are not in row order, so each block takes a pass over them.</summary>
/// <remarks>
/// The entries of one token are in row order, so a pass jumps over those before and after the block. Each jump ends a scan, and leaves the
/// list starved until the pass is complete.
/// </remarks>
internal sealed class RangePostingList(
    KeyRange range, int headBytes, List<PostingList> starved, int entriesOfScan, CancellationToken cancellationToken)
    : PostingList(starved)
{
    private const int BlockRowsMax = 131_072, BlockBytesMax = 4 * 1024 * 1024;

    private byte[] _first = [], _token = [];
    private byte[]? _last, _jump;
    private int _unwanted;

    public override bool IsFull => _jump is not null;

    public override int? Wanted => null;

    public override KeyRange BeginBlock(ReadOnlySpan<byte> row)
    {
        (byte[]? start, _jump, _unwanted) = (_jump, null, 0);
        if (start is not null)
            return KeyRange.Between(start, range.End);
        Clear(expectedCount: 0);
        (_first, _last) = (row.ToArray(), null);
        return range;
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

        Block.Add(row, []);
        if (Block.Count < BlockRowsMax && Block.Bytes < BlockBytesMax)
            return;
        Block.Sort();
        Block.Truncate(Block.Count / 2);
        _last = Block.RowAt(Block.Count - 1).ToArray();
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
        if (_jump is not null && _jump.AsSpan().SequenceCompareTo(range.End.Span) < 0)
            return;
        _jump = null;
        Block.Sort();
        EndBlock(isLast: _last is null);
    }
}
