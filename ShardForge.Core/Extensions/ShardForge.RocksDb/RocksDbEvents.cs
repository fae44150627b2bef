using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Microsoft.Extensions.Logging;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using static ShardForge.RocksDb.RocksDbNative;

namespace ShardForge.RocksDb;

/// <summary>Follows RocksDB's flushes, compactions and background errors, and with them whether the engine accepts writes.</summary>
/// <remarks>
/// On a full disk, RocksDB keeps its memtables, and retries every five seconds if there is room for one. Any other background error stops
/// writes until the database is opened again.
/// <para>RocksDB calls the listener on its own threads, where an exception would end the process. So <see cref="Deliver"/> catches all of
/// them, and each handler updates the state before it calls anything that can throw, such as the application's logger.</para>
/// </remarks>
internal sealed unsafe class RocksDbEvents(StorageEngineContext context, string path, Action wakeWriters)
{
    /// <summary>RocksDB's <c>BackgroundErrorReason::kCompaction</c>. The other reasons come from flushes and writes.</summary>
    private const uint CompactionReason = 1;

    private readonly ILogger _logger = context.LoggerFactory.CreateLogger("ShardForge.Storage");
    private Exception? _failure;

    // The error of a full disk, until a job of the same kind succeeds.
    private string? _flushHindrance, _compactionHindrance;
    private long _flushes, _flushedBytes, _compactions, _compactionBytesRead, _compactionBytesWritten;

    private enum Notice
    {
        Flush,
        Compaction,
        Error,
        Stall,
    }

    /// <summary>Called on RocksDB's thread after each successful flush or compaction.</summary>
    public Action? TablesChanged { get; set; }

    public bool CanFlush => Volatile.Read(ref _failure) is null && Volatile.Read(ref _flushHindrance) is null;

    /// <summary>Adds the counters of flushes and compactions.</summary>
    public StorageStatistics AddTo(StorageStatistics statistics) => statistics with
    {
        Flushes = Volatile.Read(ref _flushes),
        Compactions = Volatile.Read(ref _compactions),
        CompactionBytesRead = Volatile.Read(ref _compactionBytesRead),
        CompactionBytesWritten = Volatile.Read(ref _compactionBytesWritten),
        DiskBytesWritten = statistics.DiskBytesWritten + Volatile.Read(ref _flushedBytes) + Volatile.Read(ref _compactionBytesWritten),
    };

    public void ThrowIfFailed()
    {
        if (Volatile.Read(ref _failure) is { } failure)
            throw Ended(failure);
    }

    /// <summary>Throws if background work has failed or found the disk full, so that nobody waits for it.</summary>
    public void ThrowIfHindered()
    {
        ThrowIfFailed();
        if ((Volatile.Read(ref _flushHindrance) ?? Volatile.Read(ref _compactionHindrance)) is { } message)
            throw RocksDbErrors.DiskFull(message, path);
    }

    /// <summary>Returns the exception for a refused write or flush. Unless the disk is full, writes stop for good.</summary>
    public Exception Refuse(string message)
    {
        if (RocksDbErrors.IsDiskFull(message))
            return RocksDbErrors.DiskFull(message, path);
        Exception error = RocksDbErrors.Translate(message, path);
        return error is ObjectDisposedException ? error : Ended(Fail(error));
    }

    /// <summary>Stops writes after an error of the write-ahead log, and returns the exception for the writes that may be in it.</summary>
    public OutcomeUnknownException LoseLog(string message) => new(
        $"The log of {context.Name} failed: {message}. The write may or may not be there after the next open; no more writes are taken.",
        Fail(RocksDbErrors.Translate(message, path)));

    /// <summary>Creates a native listener, which keeps this object alive until RocksDB destroys it.</summary>
    public nint CreateListener()
    {
        delegate* unmanaged[Cdecl]<nint, nint, void> ignore = &Ignore;
        delegate* unmanaged[Cdecl]<nint, nint, nint, void> ignoreJob = &IgnoreJob;
        return rocksdb_eventlistener_create(
            GCHandle.ToIntPtr(GCHandle.Alloc(this)),
            destroy: (delegate* unmanaged[Cdecl]<nint, void>)&OnDestroyed,
            flushBegins: ignoreJob,
            flushed: (delegate* unmanaged[Cdecl]<nint, nint, nint, void>)&OnFlushed,
            compactionBegins: ignoreJob,
            compacted: (delegate* unmanaged[Cdecl]<nint, nint, nint, void>)&OnCompacted,
            partBegins: ignore,
            partEnded: ignore,
            ingested: ignoreJob,
            failed: (delegate* unmanaged[Cdecl]<nint, uint, nint, void>)&OnFailed,
            stallChanged: (delegate* unmanaged[Cdecl]<nint, nint, void>)&OnStallChanged,
            memtableSealed: ignore);
    }

    private ShardForgeException Ended(Exception failure) =>
        new($"{context.Name} takes no more writes since a failure: {failure.Message} Nothing was written.", isTransient: false, failure);

    /// <returns>The first failure.</returns>
    private Exception Fail(Exception error)
    {
        if (Interlocked.CompareExchange(ref _failure, error, null) is { } earlier)
            return earlier;
        context.Resources?.JobEnded?.Invoke(error);
        LsmLog.Failed(_logger, error, context.Name);
        return error;
    }

    private void Note(Notice notice, nint details, uint reason)
    {
        try
        {
            if (notice == Notice.Flush)
                NoteFlush(details);
            else if (notice == Notice.Compaction)
                NoteCompaction(details);
            else if (notice == Notice.Error)
                NoteError(details, ref reason == CompactionReason ? ref _compactionHindrance : ref _flushHindrance);
        }
        finally
        {
            wakeWriters();
        }
    }

    private void NoteFlush(nint info)
    {
        nint table = rocksdb_flushjobinfo_table_properties(info);
        ulong bytes = rocksdb_table_properties_data_size(table) + rocksdb_table_properties_index_size(table)
            + rocksdb_table_properties_filter_size(table);
        Interlocked.Add(ref _flushedBytes, (long)bytes);
        Interlocked.Increment(ref _flushes);
        NoteSuccess(ref _flushHindrance);
    }

    private void NoteCompaction(nint info)
    {
        nint error = 0;
        rocksdb_compactionjobinfo_status(info, ref error);
        if (RocksDbErrors.Take(error) is not null)
            return;     // It was cancelled, or NoteError has the error.
        Interlocked.Add(ref _compactionBytesRead, (long)rocksdb_compactionjobinfo_total_input_bytes(info));
        Interlocked.Add(ref _compactionBytesWritten, (long)rocksdb_compactionjobinfo_total_output_bytes(info));
        Interlocked.Increment(ref _compactions);
        NoteSuccess(ref _compactionHindrance);
    }

    private void NoteSuccess(ref string? hindrance)
    {
        bool wasHindered = Interlocked.Exchange(ref hindrance, null) is not null;
        RocksDbFolder.RestrictFiles(path);
        TablesChanged?.Invoke();
        context.Resources?.JobEnded?.Invoke(null);
        if (wasHindered)
            LsmLog.WritesAgain(_logger, context.Name);
    }

    private void NoteError(nint status, ref string? hindrance)
    {
        nint text = 0;
        rocksdb_status_ptr_get_error(status, ref text);
        if (RocksDbErrors.Take(text) is not { } message)
            return;
        Exception error = RocksDbErrors.Translate(message, path);
        if (!RocksDbErrors.IsDiskFull(message))
        {
            Fail(error);
            return;
        }

        bool isNew = Interlocked.Exchange(ref hindrance, message) is null;
        context.Resources?.JobEnded?.Invoke(error);
        context.Resources?.DiskIsFull?.Invoke();
        if (isNew)
            LsmLog.Hindered(_logger, error, context.Name);
    }

    private static void Deliver(nint state, Notice notice, nint details, uint reason = 0)
    {
        try
        {
            ((RocksDbEvents)GCHandle.FromIntPtr(state).Target!).Note(notice, details, reason);
        }
        catch (Exception)
        {
            // Only a notification is lost, and nobody is left to tell: the logger itself may have thrown.
        }
    }

    [UnmanagedCallersOnly(CallConvs = [typeof(CallConvCdecl)])]
    private static void OnFlushed(nint state, nint db, nint info) => Deliver(state, Notice.Flush, info);

    [UnmanagedCallersOnly(CallConvs = [typeof(CallConvCdecl)])]
    private static void OnCompacted(nint state, nint db, nint info) => Deliver(state, Notice.Compaction, info);

    [UnmanagedCallersOnly(CallConvs = [typeof(CallConvCdecl)])]
    private static void OnFailed(nint state, uint reason, nint status) => Deliver(state, Notice.Error, status, reason);

    [UnmanagedCallersOnly(CallConvs = [typeof(CallConvCdecl)])]
    private static void OnStallChanged(nint state, nint info) => Deliver(state, Notice.Stall, info);

    [UnmanagedCallersOnly(CallConvs = [typeof(CallConvCdecl)])]
    private static void OnDestroyed(nint state) => GCHandle.FromIntPtr(state).Free();

    [UnmanagedCallersOnly(CallConvs = [typeof(CallConvCdecl)])]
    private static void Ignore(nint state, nint info) { }

    [UnmanagedCallersOnly(CallConvs = [typeof(CallConvCdecl)])]
    private static void IgnoreJob(nint state, nint db, nint info) { }
}
