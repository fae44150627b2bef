using System.Diagnostics.CodeAnalysis;

namespace ShardForge.Storage.Lsm.Reads;

/// <summary>Lets synchronous point reads of an LSM engine run without waiting for a disk or an object store.</summary>
/// <remarks>
/// <code>
/// pass 1   get k: the block is neither in the block cache nor in the page cache ─► note the block, answer "absent" ─► discard the result
///          await all noted blocks as one batch
/// pass 2   get k: decode the block that has arrived ─► the value
/// </code>
/// The state belongs to the thread, so the code between the caller and the engine needs no asynchronous twin. That code must have no side
/// effects, because a pass that has missed a block sees wrong answers. Iterators are not affected, and block as always. With any other
/// engine, including one that wraps an LSM engine, nothing is deferred.
/// </remarks>
internal sealed class DeferredReads
{
    /// <summary>
    /// After this many batches a read blocks instead. A lookup needs one batch for its data block, and one for each filter page, index
    /// partition or false Bloom filter hit on the way.
    /// </summary>
    private const int BatchesMax = 32;

    [ThreadStatic]
    private static DeferredReads? s_ofThread;

    private Mode _mode;

    internal enum Mode : byte
    {
        Blocks,
        CountsMisses,
        CollectsMisses,
    }

    /// <summary>The state of this thread's pass, or null if reads block.</summary>
    public static DeferredReads? Current => s_ofThread is { _mode: not Mode.Blocks } reads ? reads : null;

    /// <summary>A count that rises with every lookup of this thread that was deferred.</summary>
    public int MissCount { get; private set; }

    /// <summary>The blocks that the current call has asked for, or null if it has missed none.</summary>
    public BlockLoads? Loads { get; private set; }

    /// <summary>Begins a single pass, for a fast path that gives up after a miss.</summary>
    public static Pass Try(IStorageEngine engine) => new(engine, Mode.CountsMisses, loads: null);

    /// <summary>
    /// Calls a function that makes point reads, and repeats it until it has missed no block. Completes at once if it can.
    /// </summary>
    /// <remarks>The error of a failed block read is thrown inside the function, where the blocking read would have thrown it.</remarks>
    public static ValueTask<TResult> RunAsync<TState, TResult>(
        IStorageEngine engine, TState state, Func<TState, TResult> read, CancellationToken cancellationToken)
    {
        BlockLoads? loads = null;
        try
        {
            if (TryRun(engine, state, read, ref loads, out TResult? result))
                return new(result);
        }
        catch
        {
            loads?.Dispose();
            throw;
        }

        return RunAgainAsync(engine, state, read, loads!, cancellationToken);
    }

    /// <summary>Records a miss. Returns the list to which the block should be added, or null if the caller will not wait for it.</summary>
    public BlockLoads? Miss()
    {
        MissCount++;
        return _mode == Mode.CollectsMisses ? Loads ??= new BlockLoads() : null;
    }

    /// <summary>Records a miss of an iterator if this thread runs a fast path, and returns whether it does.</summary>
    public static bool TryGiveUp()
    {
        if (s_ofThread is not { _mode: Mode.CountsMisses } reads)
            return false;
        reads.MissCount++;
        return true;
    }

    private static bool TryRun<TState, TResult>(
        IStorageEngine engine, TState state, Func<TState, TResult> read, ref BlockLoads? loads, [MaybeNullWhen(false)] out TResult result)
    {
        using Pass pass = new(engine, Mode.CollectsMisses, loads);
        try
        {
            result = read(state);
            return !pass.HasMissed;
        }
        finally
        {
            loads = pass.Loads;
        }
    }

    private static async ValueTask<TResult> RunAgainAsync<TState, TResult>(
        IStorageEngine engine, TState state, Func<TState, TResult> read, BlockLoads loads, CancellationToken cancellationToken)
    {
        using (loads)
        {
            for (int batch = 0; batch < BatchesMax; batch++)
            {
                await loads.ReadAsync().WaitAsync(cancellationToken).ConfigureAwait(false);
                BlockLoads? same = loads;
                if (TryRun(engine, state, read, ref same, out TResult? result))
                    return result;
            }
        }

        return read(state);
    }

    /// <summary>The scope in which this thread's point reads do not block. Scopes can nest.</summary>
    internal readonly ref struct Pass
    {
        private readonly DeferredReads _reads;
        private readonly BlockLoads? _outerLoads;
        private readonly Mode _outerMode;
        private readonly int _missCount;

        public Pass(IStorageEngine engine, Mode mode, BlockLoads? loads)
        {
            DeferredReads reads = _reads = s_ofThread ??= new DeferredReads();
            (_outerMode, _outerLoads, _missCount) = (reads._mode, reads.Loads, reads.MissCount);
            reads._mode = engine is LsmEngine ? mode : Mode.Blocks;
            if (loads != _outerLoads)
                reads.Loads = loads;
        }

        /// <summary>Whether a lookup was deferred, so that the results of this pass must be discarded.</summary>
        public bool HasMissed => _reads.MissCount != _missCount;

        public BlockLoads? Loads => _reads.Loads;

        public void Dispose()
        {
            _reads._mode = _outerMode;
            if (_reads.Loads != _outerLoads)
                _reads.Loads = _outerLoads;
        }
    }
}
