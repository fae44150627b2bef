using ShardForge.Common;
using ShardForge.Storage;
using static ShardForge.RocksDb.RocksDbNative;

namespace ShardForge.RocksDb;

/// <summary>Runs an engine's flushes, manual compactions and checkpoints. RocksDB blocks for them, so each gets a thread.</summary>
internal sealed class RocksDbJobs(RocksDbHandle database, RocksDbWriter writer, StorageEngineContext context) : IDisposable
{
    /// <summary>RocksDB's <c>kForceOptimized</c>: the last level is rewritten too, but nothing twice.</summary>
    private const byte RewritesLastLevel = 3;

    private readonly StorageThreads _threads = new();

    // RocksDB can cancel only all manual compactions of a database at once, so they take turns.
    private readonly SemaphoreSlim _compacting = new(1, 1);

    public ValueTask FlushAsync(CancellationToken cancellationToken) =>
        new(RunAsync("flush", context.WriteAheadLog ? SyncLog : FlushMemtable, cancellationToken).WaitAsync(cancellationToken));

    public ValueTask CompactAsync(KeyRange range, CancellationToken cancellationToken) =>
        new(RunAsync("compaction", () => Compact(range, cancellationToken), cancellationToken));

    public ValueTask CheckpointAsync(string directory, CancellationToken cancellationToken) =>
        new(RunAsync("checkpoint", () => WriteCheckpoint(directory, cancellationToken), cancellationToken));

    /// <summary>Starts to change the database's options if it pins too much. RocksDB's own threads must not do that.</summary>
    public void ReviewPinning(RocksDbTuning tuning)
    {
        if (tuning.PinsTooMuch)
            _ = RunAsync("options", () => tuning.StopPinning(database.Db), CancellationToken.None);
    }

    /// <summary>Ends RocksDB's background work, and blocks until the running jobs have ended.</summary>
    public void Dispose()
    {
        rocksdb_disable_manual_compaction(database.Db);

        // At an open, RocksDB takes a corrupt log record for the end of the log. So a clean close leaves nothing in the log. If this flush
        // fails, the log still has the writes.
        if (context.WriteAheadLog && database.Events.CanFlush)
            database.Flush(waits: true);
        rocksdb_cancel_all_background_work(database.Db, waits: 0);
        _threads.DisposeAsync().AsTask().GetAwaiter().GetResult();
        _compacting.Dispose();
    }

    private Task RunAsync(string job, Action work, CancellationToken cancellationToken)
    {
        database.ThrowIfClosing();
        return cancellationToken.IsCancellationRequested
            ? Task.FromCanceled(cancellationToken)
            : _threads.RunAsync($"{context.Name} {job}", work);
    }

    private void SyncLog()
    {
        // A log that has met a full disk cannot be fsynced. RocksDB replaces it when it recovers.
        if (!database.Events.CanFlush)
            FlushMemtable();
        else if (writer.SyncLog() is { } failure)
            throw failure;
    }

    private void FlushMemtable()
    {
        database.Events.ThrowIfFailed();
        if (database.Flush(waits: true) is { } message)
            throw database.Events.Refuse(message);
        RocksDbFolder.RestrictFiles(database.Path);
    }

    private void Compact(KeyRange range, CancellationToken cancellationToken)
    {
        FlushMemtable();
        if (range.IsEmpty)
            return;
        _compacting.Wait(cancellationToken);
        nint options = rocksdb_compactoptions_create();
        rocksdb_compactoptions_set_allow_write_stall(options, 1);
        rocksdb_compactoptions_set_bottommost_level_compaction(options, RewritesLastLevel);
        bool isPaused = false;
        using (cancellationToken.Register(() =>
        {
            isPaused = true;
            rocksdb_disable_manual_compaction(database.Db);
        }))
        {
            // A default span is a null pointer, which means that there is no bound.
            ReadOnlySpan<byte> start = range.Start.IsEmpty ? default : range.Start.Span, end = range.HasEnd ? range.End.Span : default;
            rocksdb_compact_range_opt(database.Db, options, start, (nuint)start.Length, end, (nuint)end.Length);
        }

        if (isPaused)
            rocksdb_enable_manual_compaction(database.Db);
        rocksdb_compactoptions_destroy(options);
        _compacting.Release();

        // The C API does not return the compaction's status.
        database.ThrowIfClosing();
        cancellationToken.ThrowIfCancellationRequested();
        database.Events.ThrowIfHindered();
    }

    private void WriteCheckpoint(string directory, CancellationToken cancellationToken) =>
        StorageFiles.FillCheckpoint(context.FileSystem, directory, () =>
        {
            RocksDbFolder.RequireReal(directory);
            FlushMemtable();
            string path = RocksDbFolder.DatabaseIn(directory);
            nint error = 0, checkpoint = rocksdb_checkpoint_object_create(database.Db, ref error);
            RocksDbErrors.Check(error, path);

            // RocksDB need not flush again, and its own flush would wait for compactions.
            rocksdb_checkpoint_create(checkpoint, path, logBytesForFlush: ulong.MaxValue, ref error);
            rocksdb_checkpoint_object_destroy(checkpoint);
            RocksDbErrors.Check(error, database.Path);
            cancellationToken.ThrowIfCancellationRequested();
            FilePermissions.Like(database.Path).Apply(path);
            RocksDbFolder.RestrictFiles(path);

            // The database gets its name by a rename, which must be durable before the marker is.
            context.FileSystem.FlushDirectory(directory);
            EngineMarker.Write(context.FileSystem, directory, AddOnEngines.RocksDbName, RocksDbFolder.Version);
        });
}
