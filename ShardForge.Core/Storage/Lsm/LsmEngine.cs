using System.Buffers;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Storage.Lsm.Compaction;
using ShardForge.Storage.Lsm.Ingestion;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Reads;
using ShardForge.Storage.Lsm.Verify;
using ShardForge.Storage.Lsm.Wal;

namespace ShardForge.Storage.Lsm;

/// <summary>
/// The log-structured merge tree (LSM) engine. This class opens and closes the engine and delegates each operation to a component.
/// </summary>
/// <remarks>
/// <code>
/// write → write-ahead log (standalone only) → memtable → [full: immutable] → flush → level 0 → compaction → level 1 … 6
/// read  → memtable → immutables → level 0, newest first → level 1 … 6: the first entry found for a key is the newest
/// </code>
/// A write passes through <see cref="WritePath"/> → <see cref="WriteAheadLog"/> → <see cref="LsmContents"/> (the memtables) →
/// <see cref="MemtableFlusher"/> → <see cref="TableOutputs"/> → <see cref="VersionSet"/> → <see cref="CompactionScheduler"/> →
/// <see cref="CompactionRunner"/>. <see cref="ReadPath"/> serves reads. <see cref="TableIngestion"/> and <see cref="LsmCheckpoint"/> import
/// and export whole SSTables, and <see cref="LsmRecovery"/> runs at open. All of them use <see cref="LsmJobs"/>, <see cref="LsmHealth"/>
/// and <see cref="LsmEnvironment"/>. The folder <c>Verify</c> checks the files, and <c>TimeToLive</c> adds expiry (TTL) on top of
/// the engine.
/// <para><b>Threads.</b> The write latch serializes writers, which never fsync while holding it. Readers take no latch: they enter an epoch
/// (<see cref="ReadEpoch"/>) or add a reference to the read state, then read the visible sequence number. The node's workers run one flush
/// at a time and any compactions that do not conflict.</para>
/// <para><b>Latch order.</b> The <see cref="VersionSet"/> latch (background work only) → write latch → gate → locks inside a component. The
/// write latch and the gate (the lock for background state) are in <see cref="LsmEnvironment"/>. A member whose name ends in <c>Locked</c>
/// requires its caller to hold the gate or, in <see cref="WritePath"/>, the write latch.</para>
/// <para><b>Failure.</b> After a transient error, data that cannot be stored stays in memory. Any other error stops writes until the engine
/// is reopened from its files (<see cref="LsmHealth"/>). Reads continue in both cases.</para>
/// </remarks>
internal sealed class LsmEngine : ITransactionalEngine, ILsmEngine, IMultiVersionGet, IRangeEstimator, IRangeSampler
{
    public const string EngineName = "lsm", ExpiringEngineName = "lsm with time to live";

    /// <summary>
    /// The versions in a directory's marker. A standalone engine writes SSTables of format 3 only under version 2, which releases up to 0.5
    /// refuse. A replica keeps version 1, because its snapshots may go to such a release.
    /// </summary>
    public const uint FormatVersion = 2, FirstFormatVersion = 1;

    private readonly LsmEnvironment _environment;
    private readonly LsmContents _contents;
    private readonly LsmHealth _health;
    private readonly LsmJobs _jobs;
    private readonly TableOutputs _outputs;
    private readonly MemtableFlusher _flusher;
    private readonly WritePath _writes;
    private readonly ReadPath _reads;
    private readonly CompactionScheduler _compactions;
    private readonly TableIngestion _ingestion;
    private readonly LsmCheckpoint _checkpoint;
    private readonly DeletedRangePurge _purge;
    private IDisposable? _directoryLock;

    private LsmEngine(StorageEngineContext context, LsmOptions options)
    {
        _environment = new LsmEnvironment(context, options, () => _jobs!.ScheduleDeletes());
        _contents = new LsmContents(_environment);
        _health = new LsmHealth(_environment, _contents);
        _jobs = new LsmJobs(_environment, _health);
        _outputs = new TableOutputs(_environment, _contents, _health);
        _flusher = new MemtableFlusher(_environment, _contents, _outputs, _jobs, _health);
        _writes = new WritePath(_environment, _contents, _flusher, _jobs, _health);
        _compactions = new CompactionScheduler(_environment, _contents, _outputs, _writes, _jobs, _health);
        _reads = new ReadPath(_environment, _contents, _compactions);
        _ingestion = new TableIngestion(_environment, _contents, _outputs, _flusher, _writes, _compactions, _health);
        _checkpoint = new LsmCheckpoint(_environment, _contents, _writes, _health);
        _purge = new DeletedRangePurge(_environment, _contents, _outputs, _writes, _compactions, _health);
        Cold = new ColdTables(_environment, _contents, _compactions, _health);
        _health.Watch(_flusher, _compactions);
    }

    /// <summary>Moves the engine's SSTables to and from the node's object store.</summary>
    public ColdTables Cold { get; }

    /// <summary>Opens and recovers the engine in a directory. Blocks on disk I/O.</summary>
    public static LsmEngine Open(StorageEngineContext context, LsmOptions options, CancellationToken cancellationToken)
    {
        LsmEngine engine = new(context, options);
        try
        {
            engine.Recover(cancellationToken);
            return engine;
        }
        catch
        {
            engine._environment.TryBeginDispose();
            engine._contents.Log?.Dispose();

            // Delete before releasing the directory lock, because the next open may reuse these file numbers.
            engine._jobs.DeleteObsolete();
            engine.Release();
            throw;
        }
    }

    public void ThrowIfDisposed() => _environment.ThrowIfDisposed();

    public bool TryGet(ReadOnlySpan<byte> key, IBufferWriter<byte> value, IStorageSnapshot? snapshot = null) =>
        _reads.TryGet(key, value, snapshot);

    public bool TryGetVersion(
        ReadOnlySpan<byte> key, int suffixBytes, Span<byte> suffix, IBufferWriter<byte> value, IStorageSnapshot? snapshot = null) =>
        _reads.TryGetVersion(key, suffixBytes, suffix, value, snapshot);

    public void GetVersions(ByteList keys, int suffixBytes, ByteList values, Span<int> found) =>
        _reads.GetVersions(keys, suffixBytes, values, found);

    /// <summary>
    /// Waits until the immutable memtables are flushed, then reads a key from the SSTables only. The result survives a power failure.
    /// </summary>
    public async ValueTask<byte[]?> GetFlushedAsync(byte[] key, CancellationToken cancellationToken)
    {
        await _flusher.WaitForImmutables().WaitAsync(cancellationToken).ConfigureAwait(false);
        using ReadState state = _contents.AcquireState();
        ArrayBufferWriter<byte> value = new();
        return new DurableReader(state.Version).TryGet(key, value) ? value.WrittenSpan.ToArray() : null;
    }

    public ValueTask<byte[]?> GetAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default)
    {
        ThrowIfDisposed();
        if (cancellationToken.IsCancellationRequested)
            return ValueTask.FromCanceled<byte[]?>(cancellationToken);
        return DeferredReads.RunAsync(this, (Reads: _reads, Key: key), static call =>
        {
            ArrayBufferWriter<byte> value = new();
            return call.Reads.TryGet(call.Key.Span, value, snapshot: null) ? value.WrittenSpan.ToArray() : null;
        }, cancellationToken);
    }

    public ValueTask<byte[]?[]> GetManyAsync(
        IReadOnlyList<ReadOnlyMemory<byte>> keys, IStorageSnapshot? snapshot = null, CancellationToken cancellationToken = default) =>
        _reads.GetManyAsync(this, keys, snapshot, cancellationToken);

    public IStorageIterator Scan(KeyRange range, StorageScanOptions? options = null) => _reads.Scan(range, options);

    public IStorageSnapshot CreateSnapshot() => _reads.CreateSnapshot();

    public ValueTask PutAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, CancellationToken cancellationToken = default) =>
        _writes.PutAsync(key, value, cancellationToken);

    public ValueTask DeleteAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default) =>
        _writes.DeleteAsync(key, cancellationToken);

    public ValueTask WriteAsync(
        StorageBatch batch, StorageDurability durability = StorageDurability.Flushed, CancellationToken cancellationToken = default)
    {
        ThrowIfDisposed();
        ArgumentNullException.ThrowIfNull(batch);
        return _writes.Write(batch, durability, start: null, cancellationToken);
    }

    public ValueTask<IStorageTransaction> BeginTransactionAsync(CancellationToken cancellationToken = default)
    {
        ThrowIfDisposed();
        return cancellationToken.IsCancellationRequested
            ? ValueTask.FromCanceled<IStorageTransaction>(cancellationToken)
            : new(new StorageTransaction(this, BeginTransaction()));
    }

    /// <summary>Registers a new transaction. The caller must end it with <see cref="ITransactionalEngine.EndTransaction"/>.</summary>
    public TransactionStart BeginTransaction() => _writes.BeginTransaction();

    ValueTask ITransactionalEngine.CommitAsync(StorageBatch batch, TransactionStart start, CancellationToken cancellationToken) =>
        _writes.Write(batch, StorageDurability.Flushed, start, cancellationToken);

    void ITransactionalEngine.EndTransaction(TransactionStart start) => _writes.EndTransaction(start);

    public ValueTask FlushAsync(CancellationToken cancellationToken = default)
    {
        ThrowIfDisposed();
        return cancellationToken.IsCancellationRequested
            ? ValueTask.FromCanceled(cancellationToken)
            : _writes.FlushAsync(cancellationToken);
    }

    public ValueTask CompactAsync(KeyRange range = default, CancellationToken cancellationToken = default) =>
        CompactAsync(range, progress: null, cancellationToken);

    public ValueTask CompactAsync(
        KeyRange range, IProgress<StorageCompactionProgress>? progress, CancellationToken cancellationToken = default)
    {
        ThrowIfDisposed();
        StorageArguments.CheckRange(range);
        return cancellationToken.IsCancellationRequested
            ? ValueTask.FromCanceled(cancellationToken)
            : new(_compactions.CompactAsync(range, progress, cancellationToken));
    }

    /// <inheritdoc cref="CompactionScheduler.Postpone"/>
    public void PostponeCompactions(TimeSpan? length = null) => _compactions.Postpone(length);

    /// <inheritdoc cref="DeletedRangePurge.RunAsync"/>
    public Task<bool> PurgeDeletedRangesAsync(CancellationToken cancellationToken) => _purge.RunAsync(null, cancellationToken);

    /// <inheritdoc cref="DeletedRangePurge.RunAsync"/>
    public Task<bool> PurgeDeletedRangesAsync(KeyRange stillRead, CancellationToken cancellationToken) =>
        _purge.RunAsync(stillRead, cancellationToken);

    /// <inheritdoc cref="DeletedRangePurge.DropGarbageAsync"/>
    public Task DropGarbageAsync(ulong number, EntryTest isGarbage, CancellationToken cancellationToken) =>
        _purge.DropGarbageAsync(number, isGarbage, cancellationToken);

    /// <inheritdoc cref="JobRoom.NeededBytes"/>
    public long RoomNeededBytes => _environment.Room.NeededBytes;

    /// <inheritdoc cref="CompactionScheduler.ReviewRoom"/>
    public void ReviewRoom() => _compactions.ReviewRoom();

    /// <inheritdoc cref="FullRewrite.RunAsync"/>
    public Task RewriteAsync(long rangeBytes, Func<long, Task> rangeDone, Action<string?> waitsFor, CancellationToken cancellationToken) =>
        new FullRewrite(_environment, _contents, _writes, _compactions, _health)
            .RunAsync(rangeBytes, rangeDone, waitsFor, cancellationToken);

    public ValueTask IngestAsync(IReadOnlyList<string> paths, CancellationToken cancellationToken = default)
    {
        ThrowIfDisposed();
        ArgumentNullException.ThrowIfNull(paths);
        if (cancellationToken.IsCancellationRequested)
            return ValueTask.FromCanceled(cancellationToken);
        string[] own = [.. paths];
        return own.Length == 0 ? ValueTask.CompletedTask : new(_ingestion.RunAsync(own, cancellationToken));
    }

    public ValueTask CheckpointAsync(string directory, CancellationToken cancellationToken = default)
    {
        ThrowIfDisposed();
        ArgumentException.ThrowIfNullOrEmpty(directory);
        if (cancellationToken.IsCancellationRequested)
            return ValueTask.FromCanceled(cancellationToken);
        IFileSystem files = _environment.FileSystem;
        if (files.ListFiles(directory).Count > 0 || files.ListDirectories(directory).Count > 0)
        {
            throw new ArgumentException(
                $"The directory {directory} of a checkpoint must be absent or empty. Nothing was written.", nameof(directory));
        }

        return new(_checkpoint.WriteAsync(directory, cancellationToken));
    }

    public void Scrub(Action<long> progress, CancellationToken cancellationToken = default)
    {
        ThrowIfDisposed();
        ArgumentNullException.ThrowIfNull(progress);
        OpenEngineCheck.Run(_environment, _contents, progress, cancellationToken);
    }

    public StorageStatistics GetStatistics() => LsmStatistics.Read(_environment, _contents, _compactions);

    public RangeEstimate Estimate(KeyRange range) => LsmRangeEstimate.Of(_contents, range);

    public (long CellCount, List<(byte[] Start, byte[]? End)> Drawn) Sample(IReadOnlyList<byte[]> prefixes, int count, Random random) =>
        LsmRangeSample.Of(_contents, prefixes, _environment.Options.BlockBytes, count, random);

    /// <inheritdoc cref="SstSample.Take"/>
    public SstSample? Sample(ulong numberMax, int count, Func<double> random, EntryTest test) =>
        SstSample.Take(_contents, numberMax, count, random, test);

    /// <summary>Runs <see cref="EntrySample.Take"/> on a thread of its own. Closing the engine ends it.</summary>
    public Task SampleEntriesAsync(int blocksMax, SampledEntry visit, CancellationToken cancellationToken) =>
        _environment.Threads.RunAsync($"{_environment.Name} sample", () => EntrySample.Take(_contents, blocksMax, visit, () =>
        {
            cancellationToken.ThrowIfCancellationRequested();
            ThrowIfDisposed();
        }));

    public async ValueTask DisposeAsync()
    {
        if (!_environment.TryBeginDispose())
            return;
        Task jobsEnded = _jobs.Close();
        await _compactions.DisposeAsync().ConfigureAwait(false);
        await _environment.Stop.CancelAsync().ConfigureAwait(false);
        await jobsEnded.ConfigureAwait(false);
        await _environment.Threads.DisposeAsync().ConfigureAwait(false);

        // Wait for writers that took the latch before the disposed flag was set. Later writers see the flag.
        lock (_environment.WriteLatch)
            Invariant.Check(_environment.IsDisposed);
        _contents.Log?.Dispose();
        WriteClosed();
        Release();
    }

    private void LockDirectory(string directory)
    {
        (IFileSystem files, string name) = (_environment.FileSystem, _environment.MarkerName);
        bool isStandalone = _environment.Context.MayPartitionTables is null;
        _directoryLock = EngineMarker.Acquire(files, directory, name, FormatVersion, [], static () => { },
            createdVersion: isStandalone ? FormatVersion : FirstFormatVersion);
        _environment.MarkerVersion = EngineMarker.FindVersion(files, directory);
        if (isStandalone && _environment.Options.UpgradeFormat && _environment.MarkerVersion < FormatVersion)
            EngineMarker.Write(files, directory, name, _environment.MarkerVersion = FormatVersion);
    }

    private void Recover(CancellationToken cancellationToken)
    {
        StorageEngineContext context = _environment.Context;
        string directory = _environment.Files.Directory;
        LockDirectory(directory);
        long replayed = new LsmRecovery(_environment, _contents, _outputs).Run(cancellationToken);
        VersionSet versions = _contents.Versions;
        _contents.VisibleSequence = versions.LastSequence;
        _flusher.Begin(versions.LastSequence);
        ulong logNumber = 0;
        if (context.WriteAheadLog)
        {
            logNumber = versions.NewFileNumber();
            LogFilePool pool = new(
                context.FileSystem, directory, versions.NewFileNumber, context.Name, _environment.Options.MemtableBytes,
                context.TimeProvider);
            _contents.Log = new WriteAheadLog(
                pool, logNumber, versions.NewFileNumber, versions.LastSequence + 1, context.Name,
                _environment.WriteLatch, _environment.Counters, _health.Fail);
        }

        _contents.Begin(_contents.NewMemtable(logNumber));
        if (versions.VersionSuffixBytes != context.VersionSuffixBytes)
            LsmLog.SuffixDiffers(_environment.Logger, context.Name, versions.VersionSuffixBytes, context.VersionSuffixBytes);
        LsmLog.Opened(_environment.Logger, context.Name, versions.Current.TableCount, versions.Current.Bytes, replayed);
        lock (_environment.Gate)
        {
            _jobs.OpenLocked();
            _compactions.BeginLocked();
        }
    }

    /// <summary>
    /// Records where the files end at a clean close, so that the next open can detect truncation; see <see cref="CurrentFile"/>.
    /// </summary>
    private void WriteClosed()
    {
        WriteAheadLog? log = _contents.Log;
        if (_health.Failure is not null || log is { IsDurable: false })
            return;
        try
        {
            // A log that was never fsynced may vanish in a power failure, so it is not recorded.
            long logEnd = log?.Current.DurableOffset ?? 0;
            VersionSet versions = _contents.Versions;
            CleanEnd end = new(versions.ManifestNumber, versions.ManifestDurableOffset, logEnd > 0 ? log!.Current.Number : 0, logEnd);
            CurrentFile.WriteClosed(_environment.FileSystem, _environment.Files.Directory, end);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // The CLOSED file is best effort. Without it the next open only checks less.
            return;
        }
    }

    /// <summary>Releases all resources. Safe after a partly failed open.</summary>
    private void Release()
    {
        _contents.Release();

        // Files that became obsolete during the close had no background job to delete them.
        _jobs.DeleteObsolete();
        _contents.Versions?.Dispose();
        _directoryLock?.Dispose();
        _environment.Dispose();
    }
}
