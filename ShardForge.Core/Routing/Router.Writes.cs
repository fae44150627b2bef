using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Writes;

namespace ShardForge.Routing;

/// <summary><content>Writes, and what follows when one of their requests is left without an answer.</content></summary>
internal sealed partial class Router
{
    private const int LargeWriteBytes = 64 * 1024;

    private static readonly TimeSpan s_lastAttemptBefore = TimeSpan.FromMilliseconds(500);

    public AbandonedWrites Abandoned => field ?? Interlocked.CompareExchange(ref field, new AbandonedWrites(this), null) ?? field;

    /// <summary>Executes a write until its outcome is known or the deadline passes.</summary>
    /// <returns><see cref="ShardStatus.Ok"/> or <see cref="ShardStatus.ConditionFailed"/>.</returns>
    /// <exception cref="OutcomeUnknownException">An attempt may have been written, and that could not be found out in time.</exception>
    public ValueTask<ShardResponse> WriteAsync(WriteRequest request, Func<WriteRequest, ShardMap, ShardRoute> find, Deadline deadline) =>
        Abandoned.IsEmpty || request.Step is not (WriteStep.Commit or WriteStep.Prewrite)
            ? RunAsync(request, find, deadline, first: null)
            : WriteAfterAbandonedAsync(request, find, deadline);

    /// <summary>Writes an abort marker, unless the write that it is for has happened (R17).</summary>
    public ValueTask<ShardResponse> MarkAsync(WriteRequest marker, Deadline deadline) =>
        RunAsync(marker, static (request, map) => map.Find(request.Writes.KeyAt(0)), deadline, first: null);

    private async ValueTask<ShardResponse> WriteAfterAbandonedAsync(
        WriteRequest request, Func<WriteRequest, ShardMap, ShardRoute> find, Deadline deadline)
    {
        await Abandoned.SettleAsync(request, deadline).ConfigureAwait(false);
        return await RunAsync(request, find, deadline, first: null).ConfigureAwait(false);
    }

    // A statement or an import would have to repeat much work after a refusal. Its last attempt comes early enough to name the cause.
    private static bool WaitsAtFullQueue(ShardRequest request, Deadline deadline) => request is WriteRequest write
        && (deadline.IsPatient || write.IsStaging || write.Writes.CountBytes() > LargeWriteBytes)
        && deadline.Remaining > s_lastAttemptBefore;

    // A later write of one of its keys makes a transaction fail with a conflict (R12), so SQL needs no marker. A transaction on user keys
    // does, because a range delete writes nothing for a key that is still absent.
    private void Abandon(WriteRequest write, Deadline deadline)
    {
        bool isOfUserKeys = write is { IsFill: false, Step: WriteStep.Commit or WriteStep.Prewrite, Writes: [var first, ..] }
            && !NamespaceKey.IsReserved(first.Key.Span);
        if ((isOfUserKeys || ResumedWrite.IsBlind(write)) && Locks is not null)
            Abandoned.Add(write, deadline.Owner);
    }

    /// <summary>Finds out whether a refusal is final although an earlier attempt is in doubt (R22).</summary>
    /// <returns>The refusal, the response of an earlier attempt that has been written since, or null if that stays unknown.</returns>
    private async ValueTask<ShardResponse?> ConfirmRefusalAsync(WriteRequest write, ShardResponse refusal, Deadline deadline)
    {
        if (write.Step != WriteStep.Commit || refusal.Status is not (ShardStatus.Conflict or ShardStatus.ConditionFailed))
            return null;
        try
        {
            ShardResponse marked = await MarkAsync(AbandonedWrites.MarkerOf(write), deadline).ConfigureAwait(false);
            return marked.Status == ShardStatus.Missing ? refusal
                : marked.Status == ShardStatus.Decided && write.Change == ValueChange.None ? marked with { Status = ShardStatus.Ok } : null;
        }
        catch (Exception error) when (error is ShardForgeException or ObjectDisposedException)
        {
            return null;
        }
    }
}
