using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Reads;
using ShardForge.Routing;
using ShardForge.Transactions;

namespace ShardForge.Sql.Execution.Caching;

/// <summary>The pieces of one index that are in memory, for as long as this node leads every shard in the terms in which they began.
/// </summary>
/// <remarks>Invariant: each piece is what a read at a fresh timestamp would give. A write is heard of before it has a timestamp (R06),
/// and takes out the piece that it falls into. So a reader needs no timestamp: it takes its pieces in one step, and then sees that no
/// leader has changed. A piece is read in so:
/// 1. Its keys are named as the ones that are being filled; a write among them cuts them short.
/// 2. The writes that are under way are heard of once more, since they may have come before step 1 and land after step 3.
/// 3. The keys are read at a fresh timestamp. All earlier writes are at or below it, as versions, or as locks that make the read give up.
/// 4. The piece is kept, unless it reaches beyond the cut.
/// <para>Safe for concurrent use; one filler at a time.</para></remarks>
internal sealed class CachedRanges : IWriteListener
{
    private const int FillsOfQueryMax = 3, KeptKeyBytesMax = 64 * 1024;

    // In rows that were read from here, each of which has saved about a microsecond.
    private const int CreditMax = 256 * 1024, CostOfWrittenKey = 4;

    private readonly Lock _gate = new();
    private readonly RangeCache _cache;
    private readonly CachedIndex _index;
    private readonly TransactionContext _context;
    private readonly ByteList _fillingKeys = new();
    private volatile PieceList? _pieces;        // null: it has ended
    private ShardListening[] _shards = [];
    private KeyRange? _filling;
    private bool _fillsBackward;
    private int _credit = CreditMax / 4;        // about right is enough

    private CachedRanges(RangeCache cache, CachedIndex index, TransactionContext context) =>
        (_cache, _index, _context, _pieces) = (cache, index, context, new PieceList(index.EntryHead));

    /// <summary>It holds nothing, and hears of nothing any more.</summary>
    public bool IsEnded => _pieces is null;

    /// <summary>It has cost more than it has saved.</summary>
    public bool IsInDebt => _credit < 0;

    /// <summary>Since its owner last looked.</summary>
    public bool IsUsed { get; set; } = true;

    /// <returns>Null: this node does not lead every shard.</returns>
    public static CachedRanges? TryBegin(RangeCache cache, CachedIndex index, TransactionContext context)
    {
        CachedRanges ranges = new(cache, index, context);
        lock (ranges._gate)
            return (ranges._shards = context.Local?.TryListen(ranges) ?? []).Length > 0 ? ranges : null;
    }

    /// <summary>The first entries of a range as of a moment within the call. What is missing is read in.</summary>
    /// <returns>Null: they have to be read from the engines.</returns>
    public List<PieceSlice>? TryRead(PlacedRange range, bool reverse, int wanted)
    {
        List<PieceSlice> found = new(4);
        IsUsed = true;
        for (int fills = 0; ; fills++)
        {
            KeyRange? gap;
            ShardListening[] shards;
            bool fillsGap;
            lock (_gate)
            {
                if (_pieces is not { } pieces)
                    return null;
                (gap, shards) = (pieces.Collect(range.Keys, reverse, wanted, found), _shards);
                fillsGap = gap is not null && fills < FillsOfQueryMax && _filling is null && !pieces.IsFull && !_cache.IsFull;
                if (fillsGap)
                    (_filling, _fillsBackward) = (gap, reverse);
            }

            if (!Array.TrueForAll(shards, static shard => shard.IsUnbroken))
            {
                End();
                return null;
            }

            if (gap is null)
                return found;
            if (!fillsGap || !TryFill(shards, new PlacedRange(gap.Value, range.Slots), reverse, wanted))
                return null;
            found.Clear();
        }
    }

    /// <summary>Rows that were read from here; negative: that could not be.</summary>
    public void Earn(int rows)
    {
        if ((_credit = Math.Min(CreditMax, _credit + rows)) < 0)
            End();
    }

    public void Hear(ReadOnlySpan<KeyWrite> writes)
    {
        try
        {
            foreach (ref readonly KeyWrite write in writes)
            {
                if (!IsEnded && _index.IsConcernedBy(write))
                    Earn(-CostOfWrittenKey - Forget(_index.EntryKeyOf(write)));
            }
        }
        catch (Exception)
        {
            // A row of a later definition, with a new label of an enum, say. Whatever it is, the write must not fail for a cache.
            End();
        }
    }

    /// <summary>Lets go of the pieces, and of the leaders, whose terms may be over.</summary>
    public void End()
    {
        ShardListening[] shards;
        lock (_gate)
        {
            if (_pieces is not { } pieces)
                return;
            (_pieces, shards, _shards) = (null, _shards, []);
            _cache.GiveBack(pieces.Bytes);
        }

        Array.ForEach(shards, static shard => shard.Dispose());
    }

    // Returns the number of entries that went.
    private int Forget(ReadOnlySpan<byte> key)
    {
        lock (_gate)
        {
            if (_filling is { } filling && filling.Contains(key))
                _filling = MergedScan.Behind(filling, key.ToArray(), !_fillsBackward);
            if (_pieces?.RemoveAround(key) is not { } piece)
                return 0;
            _cache.GiveBack(piece.Length);
            return new RangePiece(piece).Count;
        }
    }

    private bool TryFill(ShardListening[] shards, PlacedRange gap, bool reverse, int wanted)
    {
        try
        {
            Array.ForEach(shards, static shard => shard.TellRegistered());
            return TryReadPiece(gap, reverse, wanted) is { } piece && TryKeep(piece);
        }
        finally
        {
            _fillingKeys.Clear(KeptKeyBytesMax);
            lock (_gate)
                _filling = null;
        }
    }

    private byte[]? TryReadPiece(PlacedRange gap, bool reverse, int wanted)
    {
        using ReadBatch rows = ReadBatch.Rent();
        EntriesToBatch entries = new(rows, _index.Naming, wanted) { EntryKeys = _fillingKeys };
        if (_context.Timestamps.NextAtOnce() is not { IsZero: false } now
            || !_context.Reads.TryScan(gap, now, reverse, entries, out bool hasMore)
            || (_index.Naming is not null && !_context.Reads.TryRead(rows, now)) || !rows.HasAllValues)
        {
            return null;
        }

        KeyRange read = !hasMore ? gap.Keys
            : reverse ? KeyRange.Between(_fillingKeys[rows.Count - 1].ToArray(), gap.Keys.End)
            : KeyRange.Between(gap.Keys.Start, (byte[])[.. _fillingKeys[rows.Count - 1], 0]);
        return RangePiece.Pack(read, _fillingKeys, rows, reverse);
    }

    private bool TryKeep(byte[] packed)
    {
        RangePiece piece = new(packed);
        lock (_gate)
        {
            KeyRange unwritten = _filling!.Value;
            if (_pieces is not { } pieces || unwritten.Start.Span.SequenceCompareTo(piece.Start.Span) > 0
                || unwritten.End.Span.SequenceCompareTo(piece.End.Span) < 0 || !_cache.TryTake(packed.Length))
            {
                return false;
            }

            pieces.Add(packed);
            return true;
        }
    }
}
