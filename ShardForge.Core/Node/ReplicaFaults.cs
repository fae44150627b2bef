using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Consensus.Entries;
using ShardForge.Node.Disks;

namespace ShardForge.Node;

/// <summary>Tracks which replicas of this node, or its write-ahead log, have stopped with a fault, and when each may be reopened.</summary>
/// <remarks><see cref="ReopenSchedule"/> decides the timing; this class supplies the clock and finds the faults. Thread-safe.</remarks>
internal sealed class ReplicaFaults(NodeCore core, OpenReplicas replicas)
{
    /// <summary>The node's log is tracked like a replica, under a shard id that cannot exist.</summary>
    private static readonly ShardId s_logOfAll = new(-1);

    private readonly ReopenSchedule _stopped = new();

    private static TimeSpan Now => Stopwatch.GetElapsedTime(0);

    /// <summary>Records that a replica has stopped or could not be opened.</summary>
    /// <param name="shard">The replica's shard.</param>
    /// <param name="replica">The replica's id.</param>
    /// <param name="fault">The cause.</param>
    /// <param name="mayOpen">False to keep the replica closed even after a transient fault.</param>
    public void Note(ShardId shard, ReplicaId replica, Exception fault, bool mayOpen = true)
    {
        ReopenSchedule.Stop stop = _stopped.Note(shard, replica, fault, Now, mayOpen && fault is not LogsDivergedException);
        core.Logger.LogFault(core.NodeId, NameOf(shard), Describe(stop), fault);
    }

    /// <summary>Records that the node's log has failed, which stops all replicas, or could not be reopened.</summary>
    public void NoteLog(Exception fault) => Note(s_logOfAll, replica: default, fault);

    /// <inheritdoc cref="ReopenSchedule.FindPersistent"/>
    public IEnumerable<Exception> Persistent => _stopped.FindPersistent(Now);

    /// <summary>The shard replicas that are closed because of a fault.</summary>
    public IEnumerable<ReopenSchedule.Stop> Stopped =>
        _stopped.FindAll().Where(static stop => stop.Shard != s_logOfAll && stop.Shard != ShardId.Metadata);

    /// <summary>Whether another node has a replica of the shard, from which this node's can be rebuilt.</summary>
    public bool HasPeers(ShardId shard) =>
        core.Metadata.State.FindShard(shard)?.Group.Replicas.Any(member => !core.IsThisNode(member.NodeId)) == true;

    /// <summary>Whether a stopped replica is rebuilt from another node, because its files are corrupt or their disk has failed.</summary>
    public bool IsRebuilt(ReopenSchedule.Stop stop) => core.Config.DataDirectory is not null && HasPeers(stop.Shard)
        && (IsLossOfFiles(stop.Fault) || core.Disks.Find(stop.Replica) is { Failure: not null });

    /// <summary>Whether an error or one of its causes says that a replica's files are corrupt or gone.</summary>
    public static bool IsLossOfFiles(Exception? error) =>
        error is CorruptionException or DiskMissingException || (error is not null && IsLossOfFiles(error.InnerException));

    public bool IsLogNoted => _stopped.Find(s_logOfAll) is not null;

    public bool MayOpenLog => _stopped.MayOpen(default, Now);

    public void NoteLogOpened()
    {
        _stopped.NoteOpened(replica: default, Now);
        core.Logger.LogReopened(core.NodeId, NameOf(s_logOfAll));
    }

    /// <summary>Whether a closed replica may be opened now.</summary>
    public bool MayOpen(ReplicaId replica) => _stopped.MayOpen(replica, Now);

    /// <summary>Records that a replica has been opened.</summary>
    public void NoteOpened(ShardId shard, ReplicaId replica)
    {
        if (_stopped.Find(shard) is not null)
            core.Logger.LogReopened(core.NodeId, NameOf(shard));
        _stopped.NoteOpened(replica, Now);
    }

    /// <summary>Forgets a replica that was removed from this node.</summary>
    public void Forget(ReplicaId replica) => _stopped.Forget(replica);

    /// <summary>The time until the next reopen is due, capped at <paramref name="longest"/>.</summary>
    public TimeSpan UntilNext(TimeSpan longest) => _stopped.UntilNext(Now, longest);

    /// <summary>The fault that stopped a shard's open replica, or null if the replica works or is not open.</summary>
    public Exception? FaultOf(ShardId shard) => replicas.FindShard(shard)?.Fault ?? replicas.FindGroup(shard)?.Status.Fault;

    /// <summary>Whether this node's replica of a shard has stopped because its leader lacks committed entries.</summary>
    public bool HasDiverged(ShardId shard) => (_stopped.Find(shard)?.Fault ?? FaultOf(shard)) is LogsDivergedException;

    /// <summary>
    /// Describes why this node's replica of a shard has stopped and whether it will reopen, or returns null if it has not stopped.
    /// </summary>
    public string? WhyStopped(ShardId shard)
    {
        if (_stopped.Find(shard) is { } stop)
            return Describe(stop);
        if (FaultOf(shard) is not { } fault)
            return null;
        if (core.Directory.Log.Failure is null)
            return fault.Message;
        return _stopped.Find(s_logOfAll)?.Describe(Now) ?? $"{fault.Message} The node has to be started again, on a disk that works.";
    }

    /// <summary>The fault that keeps this node's replica of a shard closed permanently, or null if there is none.</summary>
    public Exception? FinalFaultOf(ShardId shard)
    {
        if (_stopped.Find(shard) is { } stop)
            return stop.IsFinal && !IsRebuilt(stop) ? stop.Fault : null;
        return FaultOf(shard) is { } fault && Faults.IsFatal(fault) && !(IsLossOfFiles(fault) && HasPeers(shard)) ? fault : null;
    }

    private string Describe(ReopenSchedule.Stop stop) =>
        IsRebuilt(stop) ? $"{stop.Fault.Message} It is rebuilt from another node." : stop.Describe(Now);

    private static string NameOf(ShardId shard) => shard == s_logOfAll ? "the node log" : $"the replica of shard {shard}";
}
