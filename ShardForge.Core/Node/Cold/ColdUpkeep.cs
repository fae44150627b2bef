using System.Buffers;
using System.Diagnostics;
using ShardForge.Backup;
using ShardForge.Backup.Stores;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Node.Monitoring;
using ShardForge.Replication;
using ShardForge.Replication.Apply;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Node.Cold;

/// <summary>The background loops of cold storage: one moves SSTables and sweeps the store, and one watches whether it answers.</summary>
/// <remarks>Rounds follow real time. The ages of SSTables and objects follow the node's clock.</remarks>
internal sealed class ColdUpkeep(NodeCore core, OpenReplicas replicas, IObjectStore store, ColdObjects objects)
{
    public const string TaskName = "cold storage";

    private const int RoundsPerProbe = 10, BackoffRoundsMax = 15;

    /// <summary>A change causes this many sweeps, because the files of a compaction are deleted shortly after it ends.</summary>
    private const int SweepsPerChange = 2;

    /// <summary>Sweeps that changes cause take at most one part in this many of the time.</summary>
    private const int SweepShare = 10;

    private static readonly TimeSpan s_sweepInterval = TimeSpan.FromHours(1), s_stopLimit = TimeSpan.FromSeconds(2);

    /// <summary>
    /// The versions of user keys and of the rows of user tables. Locks, transaction records and the catalog stay local, so that a replica
    /// can open, apply its log and split while the store is down. A user table's storage id is negative, or above those of the catalog.
    /// </summary>
    private static readonly KeyRange[] s_movable =
    [
        MvccKey.VersionRange(KeyRange.All),
        MvccKey.VersionRange(KeyRange.Between(StartOfTable(long.MinValue), StartOfTable(0))),
        MvccKey.VersionRange(KeyRange.From(StartOfTable(Oids.FirstUserId))),
    ];

    private readonly ColdStorageOptions _options = core.Config.ColdStorage!;
    private volatile ColdSweep? _sweep;
    private volatile string? _failure;
    private volatile TaskCompletionSource? _purge;
    private DateTimeOffset? _sweptAt;
    private long _uploadedBytes, _roundCount, _goneBytes, _sweepEnd, _lookedAt;
    private TimeSpan _sweepTime;
    private int _sweepsWanted;

    public long UploadedBytes => Interlocked.Read(ref _uploadedBytes);

    /// <summary>The number of rounds that have ended without an error and without finding an SSTable to move.</summary>
    public long IdleRoundCount => Interlocked.Read(ref _roundCount);

    public Task RunAsync(Guid clusterId)
    {
        string prefix = ColdStart.PrefixOf(clusterId, core.Directory.Identity.InstanceId);
        ColdSweep sweep = _sweep = new ColdSweep(core, replicas, store, objects, prefix);
        return Task.WhenAll(MoveUntilStoppedAsync(sweep, prefix), WatchAsync(prefix));
    }

    /// <summary>Completes when the objects that no stub names at the call are deleted. It replaces an earlier call.</summary>
    public async Task PurgeAsync(CancellationToken cancellationToken)
    {
        // The first sweep finds the objects, and the second deletes them.
        for (int sweeps = 0; sweeps < 2; sweeps++)
        {
            TaskCompletionSource swept = _purge = new(TaskCreationOptions.RunContinuationsAsynchronously);
            using (cancellationToken.Register(() => swept.TrySetCanceled(cancellationToken)))
                await swept.Task.ConfigureAwait(false);
        }
    }

    public IEnumerable<HealthProblem> FindProblems()
    {
        string node = core.NodeId;
        if (objects.Outage is { } outage)
        {
            yield return Problem(
                $"Node {node} cannot reach its cold storage, so its reads of cold data fail: {ProblemText.Sentence(outage)}",
                "Check the store, the network and the credentials. The node continues by itself when the store answers.");
        }
        else if (_failure is { } failure)
        {
            yield return Problem($"Node {node} cannot move or delete cold data: {ProblemText.Sentence(failure)}",
                "Remove the cause. The node keeps trying.");
        }

        if (_sweep?.Lost is [var first, ..] lost)
        {
            yield return Problem($"The cold storage of node {node} has lost {lost.Count:N0} of its objects, such as {first.Name}.",
                "Their replicas are rebuilt from other nodes. If the node has the only copy, put the objects back or restore a backup.");
        }

        if (_sweep?.ForeignMarker is { } marker)
        {
            yield return Problem($"Another copy of the data directory of node {node} has used its cold storage, so no objects are deleted.",
                $"When the other copy is gone for good, or if the directory has only been moved, delete the object {marker}.");
        }

        if (_sweep?.KeptCount is > 0 and int kept)
        {
            yield return Problem($"Node {node} keeps {kept:N0} cold objects of earlier runs that it no longer needs, because it cannot "
                + "tell its last start from that of a volume snapshot, whose original would need them.",
                "If this cluster is no copy, or its original is gone for good, run `shardforge adopt`.");
        }

        HealthProblem Problem(string text, string remedy) => HealthProblem.Degraded(HealthProblemKinds.ColdStorage, node, text, remedy);
    }

    private static ReadOnlyMemory<byte> StartOfTable(long storageId)
    {
        ArrayBufferWriter<byte> prefix = new();
        KeyEncoding.AppendInteger(prefix, storageId);
        return NamespaceKey.Prefix(KeyNamespace.Tables, prefix.WrittenSpan).Start;
    }

    private Task WatchAsync(string prefix)
    {
        bool wasDown = false;
        long round = 0;
        return core.Tasks.RepeatAsync("cold storage check", core.ColdRound, LookAsync, core.Stopping);

        async Task LookAsync()
        {
            await ThreadPoolYield.OffLoop();        // the store may be the application's
            core.Resources.Cold!.ForgetUnused();
            if (round++ % RoundsPerProbe == 0 || objects.Outage is not null)
                await objects.ProbeAsync(prefix).ConfigureAwait(false);
            string? outage = objects.Outage;
            if (core.Stopping.IsCancellationRequested)
                return;
            if (outage is not null && !wasDown)
                core.Logger.LogColdStoreDown(core.NodeId, outage);
            else if (outage is null && wasDown)
                core.Logger.LogColdStoreBack(core.NodeId);
            wasDown = outage is not null;
        }
    }

    private async Task MoveUntilStoppedAsync(ColdSweep sweep, string prefix)
    {
        await MoveAsync(sweep, prefix).ConfigureAwait(false);
        await ThreadPoolYield.OffLoop();

        // The last marker tells earlier snapshots that the directory has moved on. A store that is down must not delay the stop.
        using CancellationTokenSource limit = new(s_stopLimit);
        if (sweep.HasMarker && objects.Outage is null)
            await sweep.RenewMarkerAsync(limit.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private Task MoveAsync(ColdSweep sweep, string prefix)
    {
        int failures = 0;
        TimeSpan pause = core.ColdRound;
        return core.Tasks.RepeatAsync(new(TaskName, () => pause, MoveOnceAsync) { NotesSuccess = true, OnFailure = Fail }, core.Stopping);

        async Task MoveOnceAsync()
        {
            pause = core.ColdRound;
            if (objects.Outage is not null)
                return;
            await ThreadPoolYield.OffLoop();
            if (await RunRoundAsync(sweep, prefix).ConfigureAwait(false))
                pause = TimeSpan.Zero;
            else
                Interlocked.Increment(ref _roundCount);
            (failures, _failure) = (0, null);
            core.Tasks.NoteSuccess(TaskName);
        }

        void Fail(Exception error)
        {
            pause = new Backoff(core.ColdRound, BackoffRoundsMax * core.ColdRound).After(++failures);
            if (failures == 1)
                core.Logger.LogColdRoundFailed(core.NodeId, error);
            if (error is not ObjectStoreUnavailableException)
                objects.CountError();
            _failure = error.Message;
        }
    }

    /// <summary>Sweeps if that is due, and moves one SSTable of each replica. Returns whether there may be more to move.</summary>
    private async Task<bool> RunRoundAsync(ColdSweep sweep, string prefix)
    {
        // A failure must not keep the other steps from running.
        List<Task> steps = [SweepIfDueAsync(sweep)];
        await steps[0].ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        bool hasFound = false;
        foreach (ShardReplica replica in replicas.Shards)
        {
            if (objects.Outage is not null || core.Stopping.IsCancellationRequested)
                break;
            Task<bool> move = MoveOneAsync(replica, sweep, prefix);
            steps.Add(move);
            await ((Task)move).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            hasFound |= move.IsCompletedSuccessfully && await move.ConfigureAwait(false);
        }

        if (sweep.IsMarkerOutdated && !hasFound)
            steps.Add(sweep.RenewMarkerAsync(core.Stopping));
        await Task.WhenAll(steps).ConfigureAwait(false);
        return hasFound;
    }

    private async Task SweepIfDueAsync(ColdSweep sweep)
    {
        // This changes exactly when a stub has appeared or disappeared other than by an upload.
        long goneBytes = UploadedBytes - replicas.Shards.Sum(static replica => replica.EngineStatistics?.ColdBytes ?? 0);
        if (goneBytes != _goneBytes)
            (_goneBytes, _sweepsWanted) = (goneBytes, SweepsPerChange);
        if (Stopwatch.GetElapsedTime(_lookedAt) >= RoundsPerProbe * core.ColdRound)
        {
            _lookedAt = Stopwatch.GetTimestamp();
            if (await sweep.MayHaveRecoveredAsync().ConfigureAwait(false) || await sweep.HasLostMarkerAsync().ConfigureAwait(false))
                _sweepsWanted = Math.Max(1, _sweepsWanted);
            else if (sweep.Lost.Count > 0)
                await ReportLostAsync(sweep.Lost).ConfigureAwait(false);
        }

        DateTimeOffset now = core.Config.TimeProvider.GetUtcNow();
        TaskCompletionSource? purge = _purge is { Task.IsCompleted: false } waiting ? waiting : null;
        bool isWanted = _sweepsWanted > 0 || sweep.CanCatchUp || purge is not null;
        if (_sweptAt is { } last && (now - last).Duration() < s_sweepInterval && !(sweep.NextDeletion <= now)
            && !(isWanted && Stopwatch.GetElapsedTime(_sweepEnd) >= SweepShare * _sweepTime))
            return;
        long begun = Stopwatch.GetTimestamp();
        _sweptAt = null;
        if (await sweep.RunAsync(isPurge: purge is not null).ConfigureAwait(false))
            purge?.TrySetResult();
        (_sweptAt, _sweepEnd, _sweepTime) = (now, Stopwatch.GetTimestamp(), Stopwatch.GetElapsedTime(begun));
        _sweepsWanted = Math.Max(0, _sweepsWanted - 1);
        if (sweep.Lost.Count > 0)
            await ReportLostAsync(sweep.Lost).ConfigureAwait(false);
    }

    /// <summary>Has the replicas whose objects are lost rebuilt, without waiting for a read to miss one.</summary>
    private async Task ReportLostAsync(IReadOnlyList<ColdStub> lost)
    {
        foreach (ShardReplica replica in replicas.Shards.Where(static it => it is { Handle.Damage: null, Status.Members.Count: > 1 }))
        {
            EngineHandle engine = replica.Handle;
            string directory = replica.GetGenerationDirectory(engine.Generation) + Path.DirectorySeparatorChar;
            if (lost.FirstOrDefault(each => each.Path.StartsWith(directory, StringComparison.Ordinal)) is not { } stub)
                continue;
            try
            {
                // A listing alone may be out of date.
                await objects.CheckAsync(stub, core.Stopping).ConfigureAwait(false);
            }
            catch (CorruptionException error)
            {
                engine.NoteReadError(error);
            }
        }
    }

    private async Task<bool> MoveOneAsync(ShardReplica replica, ColdSweep sweep, string prefix)
    {
        try
        {
            if (replica.Fault is not null || replica.Engine is not LsmEngine { Cold: var tables })
                return false;
            tables.Resume();
            DateTimeOffset now = core.Config.TimeProvider.GetUtcNow();
            TableFile? table = _options.BringBack ? tables.FindCold()
                : now - DateTimeOffset.MinValue > _options.After ? tables.FindOld(now - _options.After) : null;
            if (table is null || (!_options.BringBack && core.Ownership.Since is null))
                return false;
            if (_options.BringBack && !core.Disks.HasRoomFor(core.Disks.Find(replica.Replica) ?? core.Disks.Home, table.Bytes))
                throw new IOException($"The disk has no room for the cold data of shard {replica.Shard.Value}.");
            if (!_options.BringBack)
                await sweep.RenewMarkerAsync(core.Stopping).ConfigureAwait(false);
            string name = $"{prefix}{sweep.NewName()}{ColdStore.TableSuffix}";
            bool isMoved = await core.Tasks.RunAsync(
                _options.BringBack ? "cold download" : "cold upload", ProblemText.Size(table.Bytes), replica.Shard.Value,
                _ => _options.BringBack ? tables.BringBackAsync(table, core.Stopping)
                    : tables.MoveOutAsync(table, name, s_movable, core.Stopping)).ConfigureAwait(false);
            if (isMoved && !_options.BringBack)
            {
                Interlocked.Add(ref _uploadedBytes, table.Bytes);
                sweep.IsMarkerOutdated = true;
            }

            return true;
        }
        catch (ObjectDisposedException)
        {
            // A snapshot has replaced the engine, or the replica is closed.
            return false;
        }
    }
}
