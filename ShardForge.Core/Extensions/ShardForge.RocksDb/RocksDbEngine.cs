using System.Buffers;
using ShardForge.Common;
using ShardForge.Storage;
using static ShardForge.RocksDb.RocksDbNative;

namespace ShardForge.RocksDb;

/// <summary>The RocksDB engine. It has one column family, because without a log several could recover to different points.</summary>
/// <remarks>
/// Thread-safe. Reads run on the caller's thread. <see cref="RocksDbHandle"/> guards the native objects, <see cref="RocksDbWriter"/>
/// writes, <see cref="RocksDbJobs"/> runs what blocks, and <see cref="RocksDbEvents"/> follows RocksDB's background work.
/// <para>There is no compaction filter, so a node deletes old versions as ordinary writes. RocksDB's filters ignore open snapshots, and the
/// C API does not tell them whether a deeper level has older versions of a key.</para>
/// </remarks>
internal sealed class RocksDbEngine : ITransactionalEngine, ITombstoneEngine, IRangeEstimator
{
    private readonly StorageEngineContext _context;
    private readonly RocksDbResources _resources;
    private readonly RocksDbFolder _folder;
    private readonly RocksDbHandle _database;
    private readonly RocksDbWriter _writer;
    private readonly RocksDbJobs _jobs;
    private readonly Lock _disposeGate = new();
    private Task? _disposing;
    private long _reads, _cacheHits, _cacheMisses;

    private RocksDbEngine(StorageEngineContext context, RocksDbResources resources, RocksDbFolder folder, RocksDbHandle database)
    {
        _context = context;
        _resources = resources;
        _folder = folder;
        _database = database;
        _writer = new RocksDbWriter(database, resources, context);
        _jobs = new RocksDbJobs(database, _writer, context);
        resources.Add(database);
    }

    /// <param name="context">The directory and the node's services.</param>
    /// <param name="options">The settings.</param>
    /// <param name="isCopyOnWrite">Whether to work on a temporary copy of the directory.</param>
    public static RocksDbEngine Open(StorageEngineContext context, RocksDbOptions options, bool isCopyOnWrite)
    {
        if (context.Directory is null || isCopyOnWrite)
            context = context with { WriteAheadLog = false };
        RocksDbResources resources = RocksDbResources.Of(context.Resources);
        RocksDbTuning tuning = new(options, resources, context.VersionSuffixBytes, compacts: !isCopyOnWrite);
        RocksDbFolder? folder = null;
        RocksDbHandle? database = null;
        try
        {
            if (context.Directory is null || isCopyOnWrite)
            {
                folder = RocksDbFolder.CreateTemporary();
                database = OpenAt(folder.Path, context.Directory is null || !folder.TryCopyFrom(context.FileSystem, context.Directory));
            }
            else
            {
                folder = RocksDbFolder.Open(context.FileSystem, context.Directory, path => database = OpenAt(path, isNew: true));
                database ??= OpenAt(folder.Path, isNew: false);
            }

            RocksDbFolder.RestrictFiles(folder.Path);
            RocksDbEngine engine = new(context, resources, folder, database);
            database.Events.TablesChanged = () => engine._jobs.ReviewPinning(tuning);
            return engine;
        }
        catch
        {
            database?.Close();
            resources.Dispose();
            folder?.Dispose();
            throw;
        }

        RocksDbHandle OpenAt(string path, bool isNew)
        {
            if (!isNew && !File.Exists(Path.Combine(path, "CURRENT")))
                throw new CorruptionException(Path.Combine(path, "CURRENT"), 0, "it is missing. Nothing was changed.");
            RocksDbEvents events = new(context, path, resources.SignalProgress);
            return new RocksDbHandle(tuning.Open(path, isNew, events), path, events);
        }
    }

    public unsafe bool TryGet(ReadOnlySpan<byte> key, IBufferWriter<byte> value, IStorageSnapshot? snapshot = null)
    {
        using RocksDbHandle.Call call = _database.Enter();
        StorageArguments.CheckKey(key);
        Interlocked.Increment(ref _reads);
        RocksDbSnapshot? held = RocksDbSnapshot.Hold(snapshot, _database);
        nint error = 0, options = held?.PointOptions ?? _database.PointOptions;
        nint pinned = rocksdb_get_pinned_v2(_database.Db, options, key, (nuint)key.Length, ref error);
        held?.Release();
        RocksDbErrors.Check(error, _database.Path);
        if (pinned == 0)
            return false;
        try
        {
            nuint bytes;
            byte* found = rocksdb_pinnable_handle_get_value(pinned, &bytes);
            Copy(new ReadOnlySpan<byte>(found, (int)bytes), value);
            return true;
        }
        finally
        {
            rocksdb_pinnable_handle_destroy(pinned);
        }
    }

    public bool TryGetVersion(
        ReadOnlySpan<byte> key, int suffixBytes, Span<byte> suffix, IBufferWriter<byte> value, IStorageSnapshot? snapshot = null)
    {
        using RocksDbHandle.Call call = _database.Enter();
        StorageArguments.CheckVersion(key, suffixBytes, suffix);
        Interlocked.Increment(ref _reads);

        // The Bloom filters know only keys that are longer than the engine's own suffix.
        if (_context.VersionSuffixBytes > 0 && (suffixBytes != _context.VersionSuffixBytes || suffixBytes == key.Length))
        {
            using RocksDbIterator all = new(_database, KeyRange.All, new StorageScanOptions { Snapshot = snapshot });
            return all.Seek(key) && TryTake(key, all.Key, all.Value, suffix[..suffixBytes], value);
        }

        RocksDbSnapshot? held = RocksDbSnapshot.Hold(snapshot, _database);
        nint iterator = rocksdb_create_iterator(_database.Db, held?.PointOptions ?? _database.PointOptions);
        try
        {
            rocksdb_iter_seek(iterator, key, (nuint)key.Length);
            return RocksDbIterator.IsOnEntry(iterator, _database.Path)
                && TryTake(key, RocksDbIterator.KeyOf(iterator), RocksDbIterator.ValueOf(iterator), suffix[..suffixBytes], value);
        }
        finally
        {
            rocksdb_iter_destroy(iterator);
            held?.Release();
        }
    }

    public ValueTask<byte[]?> GetAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default)
    {
        ThrowIfDisposed();
        if (cancellationToken.IsCancellationRequested)
            return ValueTask.FromCanceled<byte[]?>(cancellationToken);
        ArrayBufferWriter<byte> value = new();
        return new(TryGet(key.Span, value) ? value.WrittenSpan.ToArray() : null);
    }

    public ValueTask PutAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, CancellationToken cancellationToken = default)
    {
        StorageBatch batch = new();
        batch.Put(key.Span, value.Span);
        return WriteAsync(batch, StorageDurability.Flushed, cancellationToken);
    }

    public ValueTask DeleteAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default)
    {
        StorageBatch batch = new();
        batch.Delete(key.Span);
        return WriteAsync(batch, StorageDurability.Flushed, cancellationToken);
    }

    public ValueTask WriteAsync(
        StorageBatch batch, StorageDurability durability = StorageDurability.Flushed, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(batch);
        return _writer.WriteAsync(batch, durability, start: null, cancellationToken);
    }

    public IStorageIterator Scan(KeyRange range, StorageScanOptions? options = null)
    {
        using RocksDbHandle.Call call = _database.Enter();
        StorageArguments.CheckRange(range);
        return new RocksDbIterator(_database, range, options);
    }

    public IStorageSnapshot CreateSnapshot()
    {
        using RocksDbHandle.Call call = _database.Enter();
        return new RocksDbSnapshot(_database);
    }

    public ValueTask<IStorageTransaction> BeginTransactionAsync(CancellationToken cancellationToken = default)
    {
        ThrowIfDisposed();
        return cancellationToken.IsCancellationRequested
            ? ValueTask.FromCanceled<IStorageTransaction>(cancellationToken)
            : new(new StorageTransaction(this, _writer.BeginTransaction()));
    }

    public ValueTask CommitAsync(StorageBatch batch, TransactionStart start, CancellationToken cancellationToken) =>
        _writer.WriteAsync(batch, StorageDurability.Flushed, start, cancellationToken);

    public void EndTransaction(TransactionStart start) => _writer.EndTransaction(start);

    public ValueTask FlushAsync(CancellationToken cancellationToken = default) => _jobs.FlushAsync(cancellationToken);

    public ValueTask CompactAsync(KeyRange range = default, CancellationToken cancellationToken = default)
    {
        StorageArguments.CheckRange(range);
        return _jobs.CompactAsync(range, cancellationToken);
    }

    public ValueTask CheckpointAsync(string directory, CancellationToken cancellationToken = default)
    {
        ArgumentException.ThrowIfNullOrEmpty(directory);
        return _jobs.CheckpointAsync(directory, cancellationToken);
    }

    public void Scrub(Action<long> progress, CancellationToken cancellationToken = default)
    {
        ThrowIfDisposed();
        ArgumentNullException.ThrowIfNull(progress);
        cancellationToken.ThrowIfCancellationRequested();
        if (!_folder.IsTemporary)
            RocksDbFolder.CheckMarker(_context.FileSystem, _context.Directory!);
        new RocksDbScrub(_database, _folder.IsTemporary ? PhysicalFileSystem.Instance : _context.FileSystem, progress, cancellationToken)
            .Run();
    }

    public StorageStatistics GetStatistics()
    {
        using RocksDbHandle.Call call = _database.Enter();
        (long hits, long misses) = _resources.TakeCacheReads();
        return _writer.AddTo(_database.Events.AddTo(RocksDbSizes.Measure(_database, _context))) with
        {
            Reads = Volatile.Read(ref _reads),
            BlockCacheHits = Interlocked.Add(ref _cacheHits, hits),
            BlockCacheMisses = Interlocked.Add(ref _cacheMisses, misses),
            BlockCacheBytes = _resources.CacheBytes,
        };
    }

    public RangeEstimate Estimate(KeyRange range)
    {
        using RocksDbHandle.Call call = _database.Enter();
        return RocksDbSizes.Estimate(_database, range);
    }

    public void ThrowIfDisposed() => _database.ThrowIfClosing();

    public ValueTask DisposeAsync()
    {
        lock (_disposeGate)
            _disposing ??= CloseAsync();
        return new(_disposing);
    }

    private static bool TryTake(
        ReadOnlySpan<byte> wanted, ReadOnlySpan<byte> key, ReadOnlySpan<byte> stored, Span<byte> suffix, IBufferWriter<byte> value)
    {
        if (key.Length != wanted.Length || !key.StartsWith(wanted[..^suffix.Length]))
            return false;
        key[^suffix.Length..].CopyTo(suffix);
        Copy(stored, value);
        return true;
    }

    /// <summary>Asks for the whole size at once, so that the buffer does not grow in steps.</summary>
    private static void Copy(ReadOnlySpan<byte> stored, IBufferWriter<byte> value)
    {
        stored.CopyTo(value.GetSpan(stored.Length));
        value.Advance(stored.Length);
    }

    private async Task CloseAsync()
    {
        await _database.RefuseAsync().ConfigureAwait(false);
        _resources.SignalProgress();
        await _writer.DisposeAsync().ConfigureAwait(false);
        StorageThreads closing = new();
        await using (closing.ConfigureAwait(false))
        {
            await closing.RunAsync($"{_context.Name} close", () =>
            {
                _jobs.Dispose();
                _resources.Remove(_database);
                _database.Close();
                _resources.Dispose();
                _folder.Dispose();
            }).ConfigureAwait(false);
        }
    }
}
