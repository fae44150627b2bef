using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Consensus.Snapshots;
using ShardForge.Metadata.Formats;
using ShardForge.Node.Disks;
using ShardForge.Replication;
using ShardForge.Replication.Apply;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Memory;
using ShardForge.Storage.Sqlite;

namespace ShardForge.Node.Repair;

/// <summary>Slowly reads all files of the node and verifies their checksums (scrubbing), and has the replicas compared.</summary>
/// <remarks><code>
/// what is corrupt                              what follows
/// a file of a shard replica                    <see cref="ReplicaMover"/> rebuilds the replica from another node
/// identity, disk map, formation, metadata      the file is written again from memory
/// the node log                                 a health problem, until the log has outgrown the segment
/// </code>
/// Pauses use real time, because disks do not follow a test's clock.
/// </remarks>
internal sealed class Scrubber(NodeCore core, OpenReplicas replicas, DiskWatch watch, ReplicaComparison comparison)
{
    public const string TaskName = "background scrub";

    /// <summary>The pause after a pass, as a multiple of its duration, so that a small node is checked more often.</summary>
    private const int PauseFactor = 20;

    /// <summary>What a replica counts for beyond its blocks, so that thousands of empty ones are not scrubbed at full speed.</summary>
    private const int ReplicaBytes = 64 * 1024;

    private static readonly TimeSpan s_pauseMin = TimeSpan.FromSeconds(20), s_pauseMax = TimeSpan.FromDays(7),
        s_firstComparison = TimeSpan.FromMinutes(10), s_comparisonInterval = TimeSpan.FromHours(6);

    private readonly IFileSystem _files = core.Location.Files;
    private volatile CorruptionException? _logDamage;
    private long _bytes, _endedAt;

    /// <summary>The corruption that the last pass has found in the node log, or null.</summary>
    public CorruptionException? LogDamage => _logDamage;

    /// <summary>The bytes that have been verified since the node was opened.</summary>
    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>When the last pass ended, or null before the first.</summary>
    public DateTimeOffset? EndedAt =>
        Interlocked.Read(ref _endedAt) is > 0 and long ticks ? new DateTimeOffset(ticks, TimeSpan.Zero) : null;

    /// <summary>Runs passes until the node stops.</summary>
    public Task RunAsync()
    {
        (long comparedAt, TimeSpan compareAfter, long begun) = (Stopwatch.GetTimestamp(), s_firstComparison, 0);
        return core.Tasks.RepeatAsync(new(TaskName, Pause, RunRoundAsync) { NotesSuccess = true }, core.Stopping);

        TimeSpan Pause() => begun == 0 ? s_pauseMin
            : new TimeSpan(Math.Clamp(PauseFactor * Stopwatch.GetElapsedTime(begun).Ticks, s_pauseMin.Ticks, s_pauseMax.Ticks));

        async Task RunRoundAsync()
        {
            begun = Stopwatch.GetTimestamp();
            await ThreadPoolYield.OffLoop();
            await RunPassAsync(core.Config.ScrubBytesPerSecond, core.Stopping).ConfigureAwait(false);
            bool isDue = Stopwatch.GetElapsedTime(comparedAt) > compareAfter;

            // A difference that no majority has decided is compared again after every pass.
            foreach (ShardReplica each in replicas.Shards.Where(it => (isDue && it.IsServing) || it.Handle.Divergence is not null))
                await comparison.RunAsync(each.Shard, core.Config.ScrubBytesPerSecond, core.Stopping).ConfigureAwait(false);
            if (isDue)
                (comparedAt, compareAfter) = (Stopwatch.GetTimestamp(), s_comparisonInterval);
        }
    }

    /// <summary>Verifies every file once. An error that is no sign of corruption is noted, and the pass goes on.</summary>
    public async Task RunPassAsync(long? bytesPerSecond, CancellationToken cancellationToken)
    {
        Pace pace = new(bytesPerSecond, cancellationToken);
        Exception? failure = null;
        StorageThreads threads = new();
        await using (threads.ConfigureAwait(false))
        {
            await threads.RunAsync($"scrub {core.NodeId}", () =>
            {
                ShardReplica[] all = [.. replicas.Shards];
                foreach ((int done, ShardReplica replica) in all.Index())
                {
                    core.Tasks.NoteProgress(TaskName, done, all.Length, "replicas");
                    Try(() => ScrubReplica(replica.Handle, pace, verified: null, cancellationToken));
                }

                core.Tasks.NoteProgress(TaskName, all.Length, all.Length, "replicas");
                Try(() => ScrubLog(pace));
                Try(ScrubNodeFiles);
            }).ConfigureAwait(false);
        }

        if (core.Metadata.Replica is { } metadata && IsCorrupt(metadata.CheckImage))
            await metadata.RewriteAsync().ConfigureAwait(false);
        Interlocked.Exchange(ref _endedAt, core.Config.TimeProvider.GetUtcNow().UtcTicks);
        if (failure is null)
            core.Tasks.NoteSuccess(TaskName);
        else
            core.Tasks.NoteFailure(TaskName, failure);

        void Try(Action scrub)
        {
            cancellationToken.ThrowIfCancellationRequested();
            try
            {
                scrub();
            }
            catch (ObjectDisposedException)
            {
                // The replica was closed or has new files.
                return;
            }
            catch (Exception error)
            {
                failure = error;
            }
        }
    }

    /// <summary>Scrubs a replica whose checkpoint was verified without an error. Together the two checks cover any damage.</summary>
    /// <param name="engine">The replica's engine.</param>
    /// <param name="damage">The damage that was known before the verification began.</param>
    /// <param name="cancellationToken">Cancels the scrub.</param>
    public async Task ClearAsync(EngineHandle engine, Exception damage, CancellationToken cancellationToken)
    {
        Pace pace = new(bytesPerSecond: null, cancellationToken);
        StorageThreads threads = new();
        await using (threads.ConfigureAwait(false))
        {
            await threads.RunAsync($"scrub {core.NodeId}", () => ScrubReplica(engine, pace, damage, cancellationToken))
                .ConfigureAwait(false);
        }
    }

    // A scrub reads no cold object, and another engine's scrub may leave out files such as its manifest.
    private static bool IsCoveredByScrub(IStorageEngine engine) =>
        engine is MemoryEngine or SqliteEngine || (engine is LsmEngine && engine.GetStatistics().ColdBytes == 0);

    private void ScrubReplica(EngineHandle engine, Pace pace, Exception? verified, CancellationToken cancellationToken)
    {
        if (!engine.TryEnter())
            return;
        try
        {
            Exception? covered = verified ?? (engine.Damage is { } known && IsCoveredByScrub(engine.Engine) ? known : null);

            // An I/O error counts as damage only if it repeats, so the scrub is repeated until that is decided.
            for (bool isDecided = false; !isDecided;)
            {
                try
                {
                    pace.Wait(ReplicaBytes, engine);
                    engine.Engine.Scrub(bytes => Count(bytes, pace, engine), cancellationToken);
                    engine.NoteIntact(covered);
                    return;
                }
                catch (Exception error) when (EngineHandle.MayBeDamage(error))
                {
                    engine.NoteReadError(error);
                    isDecided = engine.Damage is not null;
                }
            }
        }
        finally
        {
            engine.Exit();
        }
    }

    private void ScrubLog(Pace pace)
    {
        try
        {
            LogScrub.Run(_files, core.Disks.LogDisk.LogDirectory, core.Directory.Log.DurablePosition, bytes => Count(bytes, pace, null));
            _logDamage = null;
        }
        catch (CorruptionException error)
        {
            if (_logDamage is null)
                core.Logger.LogCorrupt(core.NodeId, "the node log", error);
            _logDamage = error;
        }
    }

    private void ScrubNodeFiles()
    {
        string home = core.Location.Path, formation = Path.Combine(home, MetadataFile.FormationName);
        core.Keys?.Scrub(IsCorrupt);
        if (IsCorrupt(() => NodeIdentity.Read(_files, home)))
            core.Directory.Identity.Write(_files, home);
        if (IsCorrupt(() => DiskMap.Read(_files, home, core.Directory.Identity with { HasOtherDisks = false })))
            watch.RequestSave();
        if (IsCorrupt(() => MetadataFile.TryLoad(_files, formation, MetadataFile.FormationMagic)))
            MetadataFile.Save(_files, formation, MetadataFile.FormationMagic, ClusterStateCodec.Encode(core.Metadata.Record));
    }

    private bool IsCorrupt(Action read)
    {
        try
        {
            read();
            return false;
        }
        catch (CorruptionException error)
        {
            core.Logger.LogRewritten(core.NodeId, error.Path, error);
            return true;
        }
    }

    private void Count(long bytes, Pace pace, EngineHandle? engine)
    {
        Interlocked.Add(ref _bytes, bytes);
        pace.Wait(bytes, engine);
    }

    private sealed class Pace(long? bytesPerSecond, CancellationToken cancellationToken)
    {
        private readonly RateLimiter _rate = RateLimiter.WithoutFirstBurst(bytesPerSecond);

        // Closing the engine or the node waits for this thread.
        public void Wait(long bytes, EngineHandle? engine)
        {
            Check();
            _rate.Wait(bytes, Check, cancellationToken);

            void Check()
            {
                cancellationToken.ThrowIfCancellationRequested();
                ObjectDisposedException.ThrowIf(engine is { IsClosing: true }, typeof(IStorageEngine));
            }
        }
    }
}
