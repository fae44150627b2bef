using System.Numerics;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Memtables;

/// <summary>A pool of the large memory chunks of arenas. Reuse avoids page faults, which cost microseconds for each fresh page.</summary>
/// <remarks>
/// A chunk is one huge page where the OS supports that, and so costs one page fault and one TLB entry. Small arenas share a chunk in
/// pieces, so that a node with many shards does not hold a mostly empty chunk for each.
/// <para>Faulting in a huge page can take milliseconds, too long for a write. A lowest-priority thread therefore pre-faults the next chunks
/// for growing arenas; if it is late, the arena gets a chunk of small pages. The thread exits after an idle period.</para>
/// The pool keeps at most <c>chunksMax</c> unused chunks. Thread-safe. After disposal, returned chunks and pieces are freed.
/// </remarks>
internal sealed unsafe class NativeChunkPool(int chunksMax) : IDisposable
{
    public const int ChunkBytes = HugePages.Bytes;

    /// <summary>An eighth of a chunk.</summary>
    public const int PieceBytes = ChunkBytes / PieceCount;

    private const int PieceCount = 8;
    private const byte AllPieces = (1 << PieceCount) - 1;
    private static readonly TimeSpan s_threadIdle = TimeSpan.FromSeconds(2);

    private readonly int _readyMin = Math.Min(2, chunksMax);
    private readonly Stack<nint> _free = new();

    // Partly rented chunks, each with a bit mask of its free pieces.
    private readonly Dictionary<nint, byte> _freePieces = [];
    private readonly object _gate = new();
    private Thread? _thread;
    private bool _isWanted, _disposed;

    ~NativeChunkPool()
    {
        try
        {
            FreeAll();
        }
        catch (Exception)
        {
            // The constructor may have failed halfway, or the heap is full. A leak is better than the end of the process.
        }
    }

    /// <summary>Rents a whole chunk.</summary>
    public byte* Rent()
    {
        lock (_gate)
        {
            bool isThere = _free.TryPop(out nint chunk);
            WantLocked();
            if (isThere)
                return (byte*)chunk;
        }

        return HugePages.Allocate(isHuge: false);
    }

    /// <summary>Announces that an arena will soon need whole chunks, so that they can be pre-faulted.</summary>
    public void Expect()
    {
        lock (_gate)
            WantLocked();
    }

    public void Return(byte* chunk)
    {
        lock (_gate)
        {
            if (!_disposed && _free.Count < chunksMax)
            {
                _free.Push((nint)chunk);
                return;
            }
        }

        HugePages.Free(chunk);
    }

    /// <summary>Rents a part of a chunk, <see cref="PieceBytes"/> long.</summary>
    public byte* RentPiece()
    {
        lock (_gate)
        {
            foreach ((nint chunk, byte free) in _freePieces)
                return TakePieceLocked(chunk, free);
        }

        nint whole;
        lock (_gate)
        {
            if (_free.TryPop(out whole))
                return TakePieceLocked(whole, AllPieces);
        }

        whole = (nint)HugePages.Allocate();
        lock (_gate)
            return TakePieceLocked(whole, AllPieces);
    }

    public void ReturnPiece(byte* piece)
    {
        nint chunk = (nint)piece & ~(nint)(ChunkBytes - 1);
        lock (_gate)
        {
            byte free = (byte)(_freePieces.GetValueOrDefault(chunk) | (1 << (int)(((nint)piece - chunk) / PieceBytes)));
            if (free != AllPieces)
            {
                _freePieces[chunk] = free;
                return;
            }

            _freePieces.Remove(chunk);
        }

        Return((byte*)chunk);
    }

    public void Dispose()
    {
        FreeAll();
        GC.SuppressFinalize(this);
    }

    private byte* TakePieceLocked(nint chunk, byte free)
    {
        int piece = BitOperations.TrailingZeroCount(free);
        free = (byte)(free & ~(1 << piece));
        if (free == 0)
            _freePieces.Remove(chunk);
        else
            _freePieces[chunk] = free;
        return (byte*)chunk + (piece * PieceBytes);
    }

    /// <summary>Frees all unused chunks.</summary>
    public void ReleaseUnused()
    {
        lock (_gate)
        {
            while (_free.TryPop(out nint chunk))
                HugePages.Free((byte*)chunk);
        }
    }

    private void WantLocked()
    {
        if (_free.Count >= _readyMin || _disposed)
            return;
        _isWanted = true;
        if (_thread is not null)
        {
            Monitor.PulseAll(_gate);
            return;
        }

        Thread thread = LastResort.NewThread("shardforge-memory", Run);
        try
        {
            thread.UnsafeStart();
            _thread = thread;
        }
        catch (OutOfMemoryException)
        {
            // The OS refused a thread. The next call tries again; until then, callers allocate their own chunks.
        }
    }

    private void Run()
    {
        ThreadNiceness.Least();
        while (true)
        {
            lock (_gate)
            {
                if (!_isWanted && !_disposed)
                    Monitor.Wait(_gate, s_threadIdle);
                if (!_isWanted || _disposed)
                {
                    // The next request starts a new thread.
                    _thread = null;
                    return;
                }

                if (_free.Count >= _readyMin)
                {
                    _isWanted = false;
                    continue;
                }
            }

            try
            {
                byte* chunk = HugePages.Allocate();
                Volatile.Write(ref *chunk, 0);
                Return(chunk);
            }
            catch (OutOfMemoryException)
            {
                // Give up pre-faulting. A caller that needs a chunk gets the exception from its own allocation.
                lock (_gate)
                    _isWanted = false;
            }
        }
    }

    private void FreeAll()
    {
        lock (_gate)
        {
            _disposed = true;
            Monitor.PulseAll(_gate);
        }

        ReleaseUnused();
    }
}
