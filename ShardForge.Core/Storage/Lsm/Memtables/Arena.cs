using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Memtables;

/// <summary>A bump allocator over native memory for a memtable's entries. The memory only grows, and is freed all at once.</summary>
/// <remarks>
/// Chunks start small, so that an idle engine costs little, and double up to the pool's piece size. From <see cref="WholeChunksFrom"/> on,
/// the arena rents whole chunks. A large entry gets its own allocation. Only one thread allocates; any thread may read
/// <see cref="AllocatedBytes"/>. The memtable's last reference frees the arena, and the finalizer covers leaked owners.
/// </remarks>
internal sealed unsafe class Arena(NativeChunkPool pool) : IDisposable
{
    private const int FirstChunkBytes = 16 * 1024, ChunkAlignment = 64;
    private const long WholeChunksFrom = 2L * NativeChunkPool.ChunkBytes;
    private readonly List<(nint Address, ChunkOrigin Origin)> _chunks = [];
    private byte* _at, _end;
    private int _nextChunkBytes = FirstChunkBytes;
    private long _allocatedBytes;
    private bool _freed;

    ~Arena()
    {
        try
        {
            Free();
        }
        catch (Exception)
        {
            // The constructor may have failed halfway, or the heap is full. A leak is better than the end of the process.
        }
    }

    /// <summary>Native memory held, in bytes.</summary>
    public long AllocatedBytes => Volatile.Read(ref _allocatedBytes);

    /// <summary>The allocated bytes without the unused end of the last chunk. Only the writer may read this.</summary>
    public long UsedBytes => _allocatedBytes - (_end - _at);

    /// <summary>Allocates uninitialized memory, aligned to eight bytes.</summary>
    public byte* Allocate(int bytes)
    {
        Invariant.Check(!_freed);
        int rounded = (bytes + 7) & ~7;
        if (rounded <= _end - _at)
        {
            byte* result = _at;
            _at += rounded;
            return result;
        }

        return AllocateSlow(rounded);
    }

    /// <summary>Memory that starts on a multiple of <paramref name="alignment"/>, a power of two up to 64.</summary>
    public byte* AllocateAligned(int bytes, int alignment)
    {
        Invariant.Check(alignment <= ChunkAlignment);
        nint padding = -(nint)_at & (alignment - 1);
        if (padding + bytes <= _end - _at)
        {
            byte* result = _at + padding;
            _at = result + bytes;
            return result;
        }

        // A new chunk is always aligned.
        return AllocateSlow(bytes);
    }

    public void Dispose()
    {
        Free();
        GC.SuppressFinalize(this);
    }

    private byte* AllocateSlow(int bytes)
    {
        // A large entry gets its own memory, so that the rest of the present chunk is not lost.
        if (bytes > _nextChunkBytes / 4)
        {
            byte* own = NativeHeap.AllocateAligned(bytes, ChunkAlignment);
            _chunks.Add(((nint)own, ChunkOrigin.Own));
            Volatile.Write(ref _allocatedBytes, _allocatedBytes + bytes);
            return own;
        }

        ChunkOrigin origin = _nextChunkBytes switch
        {
            NativeChunkPool.ChunkBytes => ChunkOrigin.Pool,
            NativeChunkPool.PieceBytes => ChunkOrigin.Piece,
            _ => ChunkOrigin.Own,
        };
        byte* chunk = origin switch
        {
            ChunkOrigin.Pool => pool.Rent(),
            ChunkOrigin.Piece => pool.RentPiece(),
            _ => NativeHeap.AllocateAligned(_nextChunkBytes, ChunkAlignment),
        };
        if (origin == ChunkOrigin.Piece && _allocatedBytes >= WholeChunksFrom / 2)
            pool.Expect();
        _chunks.Add(((nint)chunk, origin));
        Volatile.Write(ref _allocatedBytes, _allocatedBytes + _nextChunkBytes);
        _at = chunk + bytes;
        _end = chunk + _nextChunkBytes;
        _nextChunkBytes = _allocatedBytes >= WholeChunksFrom
            ? NativeChunkPool.ChunkBytes
            : Math.Min(_nextChunkBytes * 2, NativeChunkPool.PieceBytes);
        return chunk;
    }

    private void Free()
    {
        if (_freed)
            return;
        _freed = true;
        foreach ((nint address, ChunkOrigin origin) in _chunks)
        {
            switch (origin)
            {
                case ChunkOrigin.Pool:
                    pool.Return((byte*)address);
                    break;
                case ChunkOrigin.Piece:
                    pool.ReturnPiece((byte*)address);
                    break;
                default:
                    NativeHeap.FreeAligned((void*)address);
                    break;
            }
        }

        _chunks.Clear();
        _at = _end = null;
    }

    private enum ChunkOrigin : byte
    {
        Own = 0,
        Piece,
        Pool,
    }
}
