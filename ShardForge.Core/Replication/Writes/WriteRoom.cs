using ShardForge.Replication.Apply;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Staging;

namespace ShardForge.Replication.Writes;

/// <summary>Decides which writes a leader admits while disks are full (R34).</summary>
/// <remarks><code>
/// puts                             stop first: when this node, or so many that no majority is left, have no room
/// the application's deletes        use the reserve, but not the end of the log, which a drop and the timestamps of reads need
/// drops and the node's own records go on until the apply loop has failed several times even with the reserve
/// </code></remarks>
internal sealed class WriteRoom(ReplicaCore core, EngineStall stall, StagedTransactions staged) : ReplicaPart(core)
{
    private const int StallsForDeletesMax = 6;

    // A request with more keys than this can use up the reserve.
    private const int ManyKeys = 64;

    private static readonly TimeSpan s_flushWait = TimeSpan.FromSeconds(1);

    /// <summary>Whether a request should first await <see cref="PauseAsync"/>.</summary>
    public bool MustPause(WriteRequest request) =>
        request.Writes.Length > ManyKeys && Options.Disk is { IsNearlyOut: true } && DeletesUserData(request);

    /// <summary>Gives the flushes time to free the log. Once the log has taken the whole reserve, no flush would fit any more.</summary>
    public static Task PauseAsync(CancellationToken cancellationToken) => Task.Delay(s_flushWait, cancellationToken);

    /// <summary>Returns why a write is refused, or null if it is admitted.</summary>
    public string? FindObstacle(RegisteredWrite write)
    {
        Exception? stalledBy = stall.Cause;
        if (stalledBy is null && Core.Group!.HasRoom)
            return null;
        if (!write.OnlyDeletes && !write.Request.MayUseReserve)
            return stalledBy?.Message ?? "deletes may still work";
        if (stalledBy is not null && stall.Count > StallsForDeletesMax)
            return stalledBy.Message;
        if (!DeletesUserData(write.Request))
            return null;
        if (!Options.Disk!.HasLogRoom)
            return "the reserve is used up, but drop and truncate may still work";

        // A writer publishes the staged write of its key first (R89), so such a delete would store all those rows once more.
        if (write.Request is { Step: not WriteStep.Publish, Writes.Length: > ManyKeys }
            && write.Request.Writes.Exists(each => staged.Affect(each.Key, Timestamp.Max)))
            return "the rows of a large transaction are not cleaned up yet, so only drop and truncate can free their space";
        return null;
    }

    // The requests that end a commit have no values either, and must never be held up.
    private bool DeletesUserData(WriteRequest request) => Options.Disk is { } disk
        && (request.IsStaging ? request.MayUseReserve : request.Step is WriteStep.Commit or WriteStep.Prewrite
            && !request.Writes.Exists(static write => !write.Value.IsEmpty))
        && HasUserKey(disk, request.Writes);

    private static bool HasUserKey(IReplicaDisk disk, WriteRun writes) => writes.Exists(write => disk.IsUserData(write.Key));
}
