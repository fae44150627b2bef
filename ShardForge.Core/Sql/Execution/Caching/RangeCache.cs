using System.Runtime.CompilerServices;
using ShardForge.Sql.Catalog;
using ShardForge.Transactions;

namespace ShardForge.Sql.Execution.Caching;

/// <summary>Keeps ranges of indexes that queries read again and again: merged over the shards, each entry beside its row.</summary>
/// <remarks><code>
/// RangeCache ─► CachedIndex ─► CachedRanges ─► PieceList ─► RangePiece
/// the memory    when to begin  reads, writes   finds        holds
/// </code>
/// Only on a node that leads every shard. Nothing is evicted piece by piece: an index whose pieces cost more than they save, or are not
/// read for a while, gives all of them up. Order of locks: this one's, that of a <see cref="CachedRanges"/>, a replica's gate. Safe for
/// concurrent use.</remarks>
internal sealed class RangeCache(TransactionContext context)
{
    // Each key that is written is compared with all of them.
    private const int IndexesMax = 16;

    private static readonly TimeSpan s_sweepPeriod = TimeSpan.FromSeconds(30);

    private readonly Lock _gate = new();
    private readonly ConditionalWeakTable<IndexLayout, CachedIndex> _withRows = [], _withoutRows = [];
    private readonly List<CachedRanges> _running = [];
    private long _bytes;
    private volatile bool _isFull;

    public long Bytes => Volatile.Read(ref _bytes);

    /// <summary>A piece did not fit, and since then nothing was given back and no sweep was due: no more are read in.</summary>
    public bool IsFull => _isFull;

    /// <returns>Null: the index is never cached. A writer would have to compute its expressions once more.</returns>
    public CachedIndex? Find(Table table, IndexLayout layout, bool namesRows) =>
        context.Limits.RangeCacheBytesMax == 0 || (namesRows && layout.Index.Expressions.Any()) ? null
            : (namesRows ? _withRows : _withoutRows).GetOrAdd(layout, layout => new CachedIndex(this, table, layout, namesRows));

    public void Begin(CachedIndex index)
    {
        lock (_gate)
        {
            _running.RemoveAll(static ranges => ranges.IsEnded);
            if (index.Ranges is not null)
                return;
            index.NoteAttempt();
            if (_running.Count < IndexesMax && !IsFull && CachedRanges.TryBegin(this, index, context) is { } begun)
                _running.Add(index.Ranges = begun);
        }
    }

    public bool TryTake(int bytes)
    {
        if (Interlocked.Add(ref _bytes, bytes) <= context.Limits.RangeCacheBytesMax)
            return true;
        _isFull = Interlocked.Add(ref _bytes, -bytes) > 0;
        return false;
    }

    public void GiveBack(long bytes)
    {
        Interlocked.Add(ref _bytes, -bytes);
        _isFull = false;
    }

    /// <summary>Until the node stops: ends what was not read between two sweeps.</summary>
    public async Task RunAsync()
    {
        try
        {
            using PeriodicTimer timer = new(s_sweepPeriod, context.TimeProvider);
            while (await timer.WaitForNextTickAsync(context.Stopping).ConfigureAwait(false))
                EndUnused();
        }
        catch (OperationCanceledException)
        {
            // The node stops; its host may keep the object for long.
            lock (_gate)
                _running.ForEach(static ranges => ranges.End());
        }
    }

    private void EndUnused()
    {
        lock (_gate)
        {
            foreach (CachedRanges ranges in _running)
            {
                if (!ranges.IsUsed)
                    ranges.End();
                ranges.IsUsed = false;
            }

            _isFull = false;
        }
    }
}
