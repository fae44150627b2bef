using System.Globalization;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata.Formats;
using ShardForge.Node.Disks;
using ShardForge.Replication;
using ShardForge.Replication.Apply;
using ShardForge.Storage;

namespace ShardForge.Node.Repair;

/// <summary>Gives a replica new files on a disk, which are copied from another node or from the replica's own files (R65).</summary>
/// <remarks><code>
/// step                                                   after a crash at this point
/// 1. copy a state into tmp/ on the disk, and fsync it    the next open empties tmp/
/// 2. close the replica, if it is still open
/// 3. rename the copy to a new generation                 the log names the old generation, and the copy is deleted
/// 4. record the generation in the node log (R33)         the replica opens on the copy
/// 5. reopen the replica, and then delete the old files   they are deleted after the next open
/// </code>
/// The replica keeps its id, term and vote, and the entries that follow the copy, so it forgets nothing that it has promised. It needs no
/// leader for this: one intact replica is enough.
/// </remarks>
internal sealed class ReplicaCopier(
    NodeCore core, OpenReplicas replicas, ReplicaHosting hosting, ReplicaFolders folders, ReplicaReadService service,
    Func<IReplicaLog, ShardReplicaOptions> optionsOf)
{
    /// <summary>The start of the name of a copy's temporary directory.</summary>
    public const string StagePrefix = "copy-";

    private readonly IFileSystem _files = core.Location.Files;

    /// <summary>Makes the copy and switches the replica to it. Only one call may run at a time.</summary>
    /// <param name="log">The replica's log.</param>
    /// <param name="source">The node to copy from, which may be this one.</param>
    /// <param name="disk">The disk for the new files.</param>
    /// <param name="job">Shows the progress.</param>
    /// <exception cref="ShardForgeException">The source has no usable state, or the disk has no room. Nothing was changed.</exception>
    public async Task RunAsync(IReplicaLog log, string source, Disk disk, BackgroundJob job)
    {
        string stage = Path.Combine(disk.TemporaryDirectory, $"{StagePrefix}{log.Replica}");
        ShardReplicaOptions options = optionsOf(log) with { Directory = stage };
        using LogPin pin = new(replicas.FindGroup(options.Shard));
        try
        {
            _files.DeleteDirectory(stage);
            StagedCopy copy = core.IsThisNode(source) ? await CheckpointAsync(log, options, disk).ConfigureAwait(false)
                : await FetchAsync(log, options, source, disk, job).ConfigureAwait(false);
            if (replicas.FindGroup(options.Shard) is { Status: { IsLeader: true, Members.Count: > 1 } } group)
                await group.TransferLeadershipAsync(target: null, core.Stopping).ConfigureAwait(false);
            await hosting.ReplaceFilesAsync(options.Shard, log.Replica, () => InstallAsync(log, copy, stage, disk)).ConfigureAwait(false);
        }
        finally
        {
            folders.Delete(stage);
        }
    }

    // A checkpoint copies whole files, which is quicker than keys and values, and leaves cold SSTables in their object store.
    private async Task<StagedCopy> CheckpointAsync(IReplicaLog log, ShardReplicaOptions options, Disk disk)
    {
        ShardReplica replica = replicas.FindShard(options.Shard) ?? throw Failed("The replica is not open.");
        RequireRoom(disk, replica.EngineStatistics?.DiskBytes ?? 0);
        await replica.Engine.CheckpointAsync(Path.Combine(options.Directory!, "1"), core.Stopping).ConfigureAwait(false);
        EngineHandle engine = await ShardReplica.OpenEngineAsync(options, generation: 1, core.Stopping).ConfigureAwait(false);
        try
        {
            ReplicaStateRecord state = AppliedState.ReadRecord(engine.Engine);
            return new StagedCopy(state, log.ConfigurationAt(state.AppliedIndex));
        }
        finally
        {
            await engine.CloseAsync().ConfigureAwait(false);
        }
    }

    private async Task<StagedCopy> FetchAsync(IReplicaLog log, ShardReplicaOptions options, string source, Disk disk, BackgroundJob job)
    {
        MetadataReader reader = new(
            await AskAsync(source, new(CopyRequestKind.BeginCopy, options.Shard.Value, log.CompactedIndex)).ConfigureAwait(false));
        (long session, byte[] record, byte[] configuration, long size) = (reader.Int64(), reader.Bytes(), reader.Bytes(), reader.Int64());
        EngineHandle? engine = null;
        long done = 0;
        try
        {
            RequireRoom(disk, size);
            job.ShowProgress("bytes", () => (Volatile.Read(ref done), null));
            engine = await ShardReplica.OpenEngineAsync(options, generation: 1, core.Stopping).ConfigureAwait(false);
            StorageBatch batch = new();
            while (ReadPart(await AskAsync(source, new(CopyRequestKind.Next, session)).ConfigureAwait(false), batch))
            {
                await engine.Engine.WriteAsync(batch, StorageDurability.Buffered, core.Stopping).ConfigureAwait(false);
                Interlocked.Add(ref done, batch.Encoded.Length);
            }

            // The record has the history limit, so it comes last, and no compaction collects versions of a partial copy.
            batch.Put(ReplicaStateRecord.Key, record);
            await engine.Engine.WriteAsync(batch, StorageDurability.Buffered, core.Stopping).ConfigureAwait(false);
            await engine.Engine.FlushAsync(core.Stopping).ConfigureAwait(false);
            return new StagedCopy(ReplicaStateRecord.Read(record), configuration);
        }
        finally
        {
            await service.EndAsync(source, session).ConfigureAwait(false);
            if (engine is not null)
                await engine.CloseAsync().ConfigureAwait(false);
        }
    }

    private static bool ReadPart(byte[] answer, StorageBatch batch)
    {
        batch.Clear();
        StorageBatchReader entries = new(new MetadataReader(answer).Bytes());
        while (entries.MoveNext())
            batch.Put(entries.Key, entries.Value);
        return batch.Count > 0;
    }

    private async Task InstallAsync(IReplicaLog log, StagedCopy copy, string stage, Disk disk)
    {
        (LogIndex index, Term term) = (copy.State.AppliedIndex, copy.State.AppliedTerm);
        if (index.Value == 0 || index < log.CompactedIndex || !core.Directory.Log.Replicas.Contains(log))
            throw Failed("The replica's log does not continue the copy.");
        if (disk.Probe() is { } why)
            throw new DiskMissingException(disk, why);

        // A number that any directory has is skipped, because the record of a snapshot may still be on its way into the log.
        long generation = 1 + core.Disks.Present.SelectMany(each => _files.ListDirectories(each.DirectoryOf(log.Replica)))
            .Select(static path => long.TryParse(Path.GetFileName(path), CultureInfo.InvariantCulture, out long number) ? number : 0)
            .Append(log.Generation).Max();
        DurableDirectory.Create(_files, disk.DirectoryOf(log.Replica));
        _files.RenameDirectory(Path.Combine(stage, "1"), disk.DirectoryOf(log.Replica, generation));
        _files.FlushDirectory(stage);
        _files.FlushDirectory(disk.DirectoryOf(log.Replica));
        _files.FlushDirectory(disk.ShardsDirectory);
        if (term > log.Term)
            await log.SetHardStateAsync(term, votedFor: default, core.Stopping).ConfigureAwait(false);
        await log.ResetToSnapshotAsync(index, term, copy.Configuration, generation, committed: null, core.Stopping).ConfigureAwait(false);
        core.Disks.Place(log.Replica, disk);
    }

    private async Task<byte[]> AskAsync(string source, CopyRequest request) =>
        await service.AskAsync(source, request, core.Stopping).ConfigureAwait(false)
        ?? throw Failed($"Node {source} does not answer, or has no intact replica that is recent enough.");

    private void RequireRoom(Disk disk, long bytes)
    {
        if (!core.Disks.HasRoomFor(disk, bytes))
            throw Failed($"{disk.Path} has no room for {bytes:N0} bytes.");
    }

    private static ShardForgeException Failed(string why) => new(why, isTransient: true, innerException: null);

    private sealed record StagedCopy(ReplicaStateRecord State, ReadOnlyMemory<byte> Configuration);
}
