using ShardForge.Storage;
using static ShardForge.RocksDb.RocksDbNative;

namespace ShardForge.RocksDb;

/// <summary>An open RocksDB database. Nobody can use it, or its iterators and snapshots, after it is freed.</summary>
/// <remarks>
/// <list type="number">
/// <item>Each short call runs between <see cref="Enter"/> and the disposal of its result. That includes creating and freeing a child (an
/// iterator or a snapshot).</item>
/// <item><see cref="RefuseAsync"/> turns new calls away and waits for the others. From then on, disposing a child frees nothing.</item>
/// <item>The engine waits for its own threads, which use the database without entering it.</item>
/// <item><see cref="Close"/> frees the children that are left, and then the database. Iterators move without entering, so each waits for
/// its own move in progress.</item>
/// </list>
/// </remarks>
internal sealed class RocksDbHandle(nint db, string path, RocksDbEvents events)
{
    private const long Closing = 1L << 62;

    private readonly TaskCompletionSource _left = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly Lock _gate = new();
    private readonly HashSet<IRocksDbChild> _children = [];
    private long _calls;
    private volatile bool _isClosing;

    public nint Db => db;

    public string Path => path;

    public RocksDbEvents Events => events;

    /// <summary>The read options for a scan of everything, and those for a point read of the current state.</summary>
    public nint ScanOptions { get; } = rocksdb_readoptions_create();

    /// <inheritdoc cref="ScanOptions"/>
    public nint PointOptions { get; } = CreatePointOptions(snapshot: 0);

    /// <summary>Creates read options whose seeks stay among the versions of one key, and may therefore use the Bloom filters.</summary>
    public static nint CreatePointOptions(nint snapshot)
    {
        nint options = rocksdb_readoptions_create();
        rocksdb_readoptions_set_snapshot(options, snapshot);
        rocksdb_readoptions_set_prefix_same_as_start(options, 1);
        return options;
    }

    public void ThrowIfClosing() => ObjectDisposedException.ThrowIf(_isClosing, typeof(IStorageEngine));

    /// <exception cref="ObjectDisposedException">The engine is closing.</exception>
    public Call Enter()
    {
        ObjectDisposedException.ThrowIf(!TryEnter(), typeof(IStorageEngine));
        return new Call(this);
    }

    /// <summary>Registers a child. The caller has entered.</summary>
    public void Add(IRocksDbChild child)
    {
        lock (_gate)
            _children.Add(child);
    }

    /// <summary>Frees a child once, unless <see cref="Close"/> does that.</summary>
    public void Free(IRocksDbChild child)
    {
        if (!TryEnter())
            return;
        using Call call = new(this);
        lock (_gate)
        {
            if (!_children.Remove(child))
                return;
        }

        child.Free();
    }

    /// <summary>Reads a numeric property. The caller has entered.</summary>
    /// <param name="name">A UTF-8 literal, which the compiler ends with a zero byte.</param>
    public long Read(ReadOnlySpan<byte> name) => rocksdb_property_int(db, name, out ulong value) == 0 ? (long)value : 0;

    /// <summary>Reads a numeric property, or returns 0 if the engine is closing.</summary>
    public long TryRead(ReadOnlySpan<byte> name)
    {
        if (!TryEnter())
            return 0;
        using Call call = new(this);
        return Read(name);
    }

    /// <summary>Starts to flush the memtable, unless the engine is closing. A failure reaches the engine as an event.</summary>
    public void TryStartFlush()
    {
        if (!TryEnter())
            return;
        using Call call = new(this);
        Flush(waits: false);
    }

    /// <summary>Flushes the memtable, and returns RocksDB's error or null.</summary>
    public string? Flush(bool waits)
    {
        nint options = rocksdb_flushoptions_create(), error = 0;
        rocksdb_flushoptions_set_wait(options, waits ? (byte)1 : (byte)0);

        // Otherwise the flush would first wait for compactions.
        rocksdb_flushoptions_set_allow_write_stall(options, 1);
        rocksdb_flush(db, options, ref error);
        rocksdb_flushoptions_destroy(options);
        return RocksDbErrors.Take(error);
    }

    /// <summary>Turns new calls away. The task completes when the running ones have left.</summary>
    public Task RefuseAsync()
    {
        _isClosing = true;
        return Interlocked.Add(ref _calls, Closing) == Closing ? Task.CompletedTask : _left.Task;
    }

    /// <summary>Frees everything. Nobody else may use the database any more.</summary>
    public void Close()
    {
        // Iterators go first, because one that is still moving reads its snapshot.
        foreach (IRocksDbChild child in _children.OrderBy(static child => child is RocksDbSnapshot))
            child.Free();
        _children.Clear();
        rocksdb_close(db);
        rocksdb_readoptions_destroy(ScanOptions);
        rocksdb_readoptions_destroy(PointOptions);
    }

    private bool TryEnter()
    {
        if (Interlocked.Increment(ref _calls) < Closing)
            return true;
        Exit();
        return false;
    }

    private void Exit()
    {
        if (Interlocked.Decrement(ref _calls) == Closing)
            _left.TrySetResult();
    }

    /// <summary>A call in progress, during which the database stays open.</summary>
    internal readonly ref struct Call(RocksDbHandle handle)
    {
        public void Dispose() => handle.Exit();
    }
}

/// <summary>A native object that must be freed before its database.</summary>
internal interface IRocksDbChild
{
    /// <summary>Frees the native object. <see cref="RocksDbHandle"/> calls this exactly once.</summary>
    void Free();
}
