using ShardForge.Storage;
using static ShardForge.RocksDb.RocksDbNative;

namespace ShardForge.RocksDb;

/// <summary>A RocksDB snapshot. It is freed when it is disposed and its last read or iterator has ended, or with its database.</summary>
internal sealed class RocksDbSnapshot : IStorageSnapshot, IRocksDbChild
{
    private readonly RocksDbHandle _database;
    private int _references = 1, _isDisposed;

    /// <summary>Takes a snapshot. The caller has entered the database.</summary>
    public RocksDbSnapshot(RocksDbHandle database)
    {
        _database = database;
        Native = rocksdb_create_snapshot(database.Db);
        PointOptions = RocksDbHandle.CreatePointOptions(Native);
        database.Add(this);
    }

    public nint Native { get; }

    public nint PointOptions { get; }

    /// <summary>Keeps a caller's snapshot alive until <see cref="Release"/>. Returns null for null.</summary>
    /// <exception cref="ArgumentException">The snapshot belongs to another engine.</exception>
    /// <exception cref="ObjectDisposedException">The snapshot is disposed.</exception>
    public static RocksDbSnapshot? Hold(IStorageSnapshot? snapshot, RocksDbHandle database)
    {
        if (snapshot is null)
            return null;
        if (snapshot is not RocksDbSnapshot own || own._database != database)
            throw new ArgumentException("The snapshot belongs to another engine.", nameof(snapshot));
        while (true)
        {
            int references = Volatile.Read(ref own._references);
            ObjectDisposedException.ThrowIf(references == 0 || Volatile.Read(ref own._isDisposed) != 0, typeof(IStorageSnapshot));
            if (Interlocked.CompareExchange(ref own._references, references + 1, references) == references)
                return own;
        }
    }

    public void Release()
    {
        if (Interlocked.Decrement(ref _references) == 0)
            _database.Free(this);
    }

    public void Dispose()
    {
        if (Interlocked.Exchange(ref _isDisposed, 1) == 0)
            Release();
    }

    public void Free()
    {
        rocksdb_readoptions_destroy(PointOptions);
        rocksdb_release_snapshot(_database.Db, Native);
    }
}
