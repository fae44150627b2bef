using System.Diagnostics;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Runs;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Transactions;

namespace ShardForge.Backup.Produce;

/// <summary>Makes one backup: a full snapshot at one timestamp, or the changes since the previous backup.</summary>
/// <remarks><code>
/// take timestamp T ─► hold history at T ─► find the ranges left to read ─► newest version up to T of each key, in key order
///   ─► SSTables ─► manifest ─► the hold keeps tombstones for the next incremental backup
/// </code>
/// Writes, shard splits and moves continue during the scan. The progress is stored as it goes, and a call that finds an interrupted
/// backup resumes it (<see cref="Coverage"/>). Memory use is two SSTables, plus one page per shard.
/// </remarks>
internal sealed class BackupJob(StoreClient client, IObjectStore store, BackupOptions options, BackupSource source)
{
    private const int PaceBytes = 64 * 1024;

    // The progress lists all SSTables, so storing it after each would cost the square of their number. It is stored whenever they have
    // grown by one part in this many, and an interruption loses no more than that.
    private const int UnnotedShare = 64;

    // These retries outlast a leader election. A longer outage fails the call, and the next call resumes the backup.
    private const int FailuresMax = 5;
    private static readonly Backoff s_retries = new(TimeSpan.FromSeconds(1), TimeSpan.FromSeconds(15));

    private readonly BackupCatalog _catalog = new(store);
    private readonly BackupPace _pace = new(options.BytesPerSecond == 0 ? null : options.BytesPerSecond, Environment.ProcessorCount);
    private readonly ProgressReport _progress = new(options.Progress);
    private BackupManifest? _before;    // The chain's newest backup so far.

    public async Task<BackupInfo> RunAsync(CancellationToken cancellationToken)
    {
        BackupCatalog.CheckChain(options.Chain);
        source.CheckEncryption(options.Encryption, options.Unencrypted);
        return await client.Context.Tasks.RunCancellableAsync("backup", $"chain {options.Chain}", async (job, token) =>
        {
            job.ShowProgress("keys", _progress.Read);
            for (int failures = 0; ; failures++)
            {
                try
                {
                    return await HoldAndWriteAsync(token).ConfigureAwait(false);
                }
                catch (OvertakenException) when (failures < FailuresMax)
                {
                    // Another call has finished a later backup, or this very one after its lease ran out. So this one makes the next.
                }
            }
        }, cancellationToken).ConfigureAwait(false);
    }

    private async Task<BackupInfo> HoldAndWriteAsync(CancellationToken cancellationToken)
    {
        // The timestamp is taken first, and is later than every write that was acknowledged before the call.
        BackupHold hold = await BackupHold.TakeAsync(client, options.Chain, cancellationToken).ConfigureAwait(false);
        await using (hold.ConfigureAwait(false))
        {
            BackupInfo made = await WriteAsync(hold, cancellationToken).ConfigureAwait(false);
            client.Context.Instruments.BackedUp(hold.At);
            string text = $"The {(made.IsFull ? "full" : "incremental")} backup {made.Name} of chain {made.Chain} was completed.";
            await client.Events.RecordAsync(EventHistory.Backup, text).ConfigureAwait(false);
            return made;
        }
    }

    private async Task<BackupInfo> WriteAsync(BackupHold hold, CancellationToken cancellationToken)
    {
        ChainState state = await ChainState.ReadAsync(_catalog, options.Chain, cancellationToken).ConfigureAwait(false);
        BackupStart start = new(state, options, source.Cluster, hold.IsKnown) { IsSourceEncrypted = source.IsEncrypted };
        await start.CheckAsync(cancellationToken).ConfigureAwait(false);
        BackupManifest? follows = await start.FindBaseAsync(cancellationToken).ConfigureAwait(false);
        if (follows?.Timestamp > hold.At.Value)
            throw new OvertakenException(follows.Name);
        _before = start.Newest;

        // Two concurrent calls make two backups, but only the one with the lease is resumable.
        HeldLease lease = await HeldLease.TryTakeAsync(
            client, $"backup/{options.Chain}", start.HasUnfinished ? 2 * ClusterLease.Life : TimeSpan.Zero, cancellationToken)
            .ConfigureAwait(false);
        await using (lease.ConfigureAwait(false))
        {
            hold.IsResumable = lease.IsHeld;
            BackupDraft? unfinished = lease.IsHeld
                ? await start.FindUnfinishedAsync(follows, hold.At, cancellationToken).ConfigureAwait(false)
                : null;
            if (unfinished is not null && await TryWriteAsync(unfinished, hold, cancellationToken).ConfigureAwait(false) is { } whole)
                return whole;
            if (follows is not null)
            {
                BackupDraft increment = await BackupDraft.BeginAsync(options, follows, hold.At, cancellationToken).ConfigureAwait(false);
                if (await TryWriteAsync(increment, hold, cancellationToken).ConfigureAwait(false) is { } made)
                    return made;
            }

            return await WriteAsync(
                await BackupDraft.BeginAsync(options, follows: null, hold.At, cancellationToken).ConfigureAwait(false), hold,
                cancellationToken).ConfigureAwait(false);
        }
    }

    // Returns null if the tombstones since the draft's timestamp are gone, or its base backup was lost meanwhile.
    private async Task<BackupInfo?> TryWriteAsync(BackupDraft draft, BackupHold hold, CancellationToken cancellationToken)
    {
        try
        {
            return await WriteAsync(draft, hold, cancellationToken).ConfigureAwait(false);
        }
        catch (HistoryGoneException)
        {
            return null;
        }
    }

    private async Task<BackupInfo> WriteAsync(BackupDraft draft, BackupHold hold, CancellationToken cancellationToken)
    {
        bool isResumed = draft.Tables.Count > 0;
        int noted = draft.Tables.Count;
        RunWriter run = new(store, $"{options.Chain}/{draft.Name}", draft.Key, options.TableBytesMax)
        {
            Stored = async (table, token) =>
            {
                draft = draft.With(table, hold.At);
                if (!hold.IsResumable || draft.Tables.Count - noted <= noted / UnnotedShare)
                    return;
                noted = draft.Tables.Count;
                await _catalog.NoteProgressAsync(
                    await draft.DescribeAsync(options, source, hold.At, isFinished: false, token).ConfigureAwait(false), token)
                    .ConfigureAwait(false);
            },
        };
        await using (run.ConfigureAwait(false))
        {
            foreach (CoveredPart part in draft.Coverage.LeftAt(hold.At).ToArray())
                await CopyAsync(part, hold.At, run, cancellationToken).ConfigureAwait(false);
            await run.FinishAsync(cancellationToken).ConfigureAwait(false);
            BackupManifest manifest = await draft.DescribeAsync(options, source, hold.At, isFinished: true, cancellationToken)
                .ConfigureAwait(false);
            if (isResumed)
                manifest = await RecountAsync(manifest, cancellationToken).ConfigureAwait(false);
            manifest = await CheckChainAsync(manifest, cancellationToken).ConfigureAwait(false);
            manifest = manifest with { FeatureLevel = BackupSource.FeatureLevelOf(client) };
            await _catalog.AddAsync(manifest, cancellationToken).ConfigureAwait(false);
            await hold.KeepDeletesAsync(manifest, _before, cancellationToken).ConfigureAwait(false);
            _progress.Finish(manifest.Keys, manifest.Bytes);
            return new BackupInfo(manifest);
        }
    }

    // A backup may take hours, during which another cluster may have taken the chain, or pruning may have removed the base.
    private async Task<BackupManifest> CheckChainAsync(BackupManifest manifest, CancellationToken cancellationToken)
    {
        ChainState state = await ChainState.ReadAsync(_catalog, options.Chain, cancellationToken).ConfigureAwait(false);
        bool takesOver = options.Full && options.MayTakeOver;
        BackupEncryption? key = ChainOwnership.KeyToCheck(state, options.Encryption, source.IsEncrypted);
        await ChainOwnership.CheckAsync(state, source.Cluster, key, takesOver, cancellationToken).ConfigureAwait(false);
        if (!manifest.IsFull && state.FaultOf(manifest with { Objects = [] }) is { } fault)
            throw new HistoryGoneException(fault.Message);

        // Pruning takes a backup that began a week before the newest one for abandoned, and deletes its files.
        if (manifest.Objects.Select(part => state.FaultOf(manifest.Folder, part)).OfType<Exception>().FirstOrDefault() is { } lost)
            throw lost;
        IEnumerable<string> clusters = state.Backups.Select(static backup => backup.Cluster);
        return manifest with { FormerClusters = [.. clusters.Except([source.Cluster], StringComparer.Ordinal)] };
    }

    // A resumed backup cannot sum up its SSTables: a key that changed during the interruption is in them twice, and a key that was
    // deleted meanwhile is still in them. So the keys are counted by reading the range again.
    private async Task<BackupManifest> RecountAsync(BackupManifest manifest, CancellationToken cancellationToken)
    {
        (long keys, long bytes) = (0, 0);
        Timestamp? after = manifest.After is { } known ? new Timestamp(known) : null;
        foreach (KeyRange range in BackupRanges.Of(options.Range))
        {
            await ReadAsync(range, after, new Timestamp(manifest.Timestamp), row =>
            {
                (keys, bytes) = (keys + 1, bytes + row.Key.Length + row.Value.Length);
                return default;
            }, cancellationToken).ConfigureAwait(false);
        }

        return manifest with { Keys = keys, Bytes = bytes };
    }

    private async Task CopyAsync(CoveredPart part, Timestamp upTo, RunWriter run, CancellationToken cancellationToken)
    {
        Timestamp? after = part.UpTo is { } known ? new Timestamp(known) : null;
        for (int failures = 0; ; await s_retries.WaitAsync(failures, client.Context.TimeProvider, cancellationToken).ConfigureAwait(false))
        {
            long keys = run.Keys;
            try
            {
                await ReadAsync(part.Range, after, upTo, row =>
                {
                    _progress.Tell(run.Keys, run.Bytes, expected: null);
                    return run.AddAsync(row, cancellationToken);
                }, cancellationToken).ConfigureAwait(false);
                return;
            }
            catch (ShardForgeException error) when (error.IsTransient)
            {
                failures = run.Keys == keys ? failures + 1 : 1;
                if (failures > FailuresMax)
                    throw;
                if (run.Keys > keys)
                    part = part with { Start = [.. run.Last, 0] };
            }
        }
    }

    private async Task ReadAsync(
        KeyRange range, Timestamp? after, Timestamp upTo, Func<VersionRow, ValueTask> take, CancellationToken cancellationToken)
    {
        int taken = 0;
        _pace.Resume(Stopwatch.GetTimestamp(), Environment.CpuUsage.TotalTime);
        await foreach ((byte[] key, StoredVersion version, ReadOnlyMemory<byte> value) in client.ExportAsync(
            range, after, upTo, cancellationToken).ConfigureAwait(false))
        {
            Invariant.Check(version.Commit <= upTo);
            Invariant.Check(after is null ? !version.IsDeleted : version.Commit > after);
            if (!BackupRanges.IsLeftOut(key))
                await take(new VersionRow(key, version, value)).ConfigureAwait(false);
            taken += key.Length + value.Length;
            if (taken < PaceBytes)
                continue;
            TimeSpan pause = _pace.Take(taken, Stopwatch.GetTimestamp(), Environment.CpuUsage.TotalTime);
            taken = 0;
            if (pause <= TimeSpan.Zero)
                continue;
            await Task.Delay(pause, client.Context.TimeProvider, cancellationToken).ConfigureAwait(false);
            _pace.Resume(Stopwatch.GetTimestamp(), Environment.CpuUsage.TotalTime);
        }
    }
}
