using ShardForge.Replication.Protocol;

namespace ShardForge.Routing;

/// <summary>
/// Builds the exception for a failed routed call. The exception's type tells the caller whether anything may have been written.
/// </summary>
internal static class RouterErrors
{
    public static ShardUnavailableException Unavailable(Router router, string nodeId, ShardRoute? route, RoutedCall call, TimeSpan limit)
    {
        string time = $"within {limit.TotalSeconds:0.###} s";
        string tried = call.LastFailure is null ? "" : $" ({call.FailureCount} attempts; last: {call.LastFailure})";
        string cause = route is null ? $"Node {nodeId} got no shard map {time}.{router.Problems}"
            : call.WaitsForLock
                ? $"A key in shard {route.Shard} is locked by another commit, which was not decided {time}.{router.Problems}"
            : $"{router.ProblemsOf(route.Shard)}No leader of shard {route.Shard} answered node {nodeId} {time}{tried}.";
        return new($"{cause} Nothing was written.") { Waited = limit };
    }

    /// <summary>Returns the exception for a negative response when no attempt is in doubt.</summary>
    public static Exception Of(ShardResponse response, ShardRequest request, ShardRoute route, string target) =>
        (request, response.Status) switch
        {
            (WriteRequest, ShardStatus.Overloaded) =>
                new OverloadedException(response.Message ?? $"Shard {route.Shard} on {target} refuses writes. Nothing was written.")
                {
                    Reason = response.OverloadReason,
                },
            (ReadRequest { Staged: not null }, ShardStatus.Conflict) => new TransactionConflictException(
                $"The transaction was rolled back, because its node was silent for too long: {response.Message}"),
            (WriteRequest write, _) => ForWrite(response, write, route, target),
            _ => ForRead(response, route, target),
        };

    private static Exception ForRead(ShardResponse response, ShardRoute route, string target) => response.Status switch
    {
        ShardStatus.HistoryGone =>
            new HistoryGoneException(
                $"The snapshot is older than the history that shard {route.Shard} on {target} keeps: {response.Message}"),
        _ => new ShardForgeException($"Shard {route.Shard} on {target} answered {response.Status}: {response.Message}"),
    };

    private static Exception ForWrite(ShardResponse response, WriteRequest request, ShardRoute route, string target) =>
        response.Status switch
        {
            ShardStatus.Conflict => new TransactionConflictException(
                $"Conflict in shard {route.Shard} on {target}: {response.Message ?? "a newer version was written"}; the first key written is "
                + $"{FirstKey(request)}. Nothing was written.")
            { Key = response.LockedKey },
            ShardStatus.HistoryGone => new TransactionConflictException(
                $"The transaction began before the history that shard {route.Shard} keeps: {response.Message} Nothing was written."),
            ShardStatus.Locked => new TransactionConflictException(
                $"Conflict in shard {route.Shard} on {target}: {response.Message} It is older, so waiting for it could deadlock. "
                + "Nothing was written.")
            { Key = response.LockedKey },
            ShardStatus.TooOld => new OutcomeUnknownException(
                $"The request {request.Id} is older than the results that shard {route.Shard} keeps: {response.Message}")
            {
                IsForgotten = true,
            },
            _ => ForRead(response, route, target),
        };

    public static OutcomeUnknownException OutcomeUnknown(WriteRequest request, ShardRoute? route, string target, RoutedCall call,
        string why, ILockResolver? locks = null, TimeSpan? waited = null, TransactionConflictException? refusal = null) =>
        new($"Write {request.Id} of {request.Writes.Length} key(s), the first {FirstKey(request)}, was sent to shard "
            + $"{route?.Shard.ToString() ?? "?"} on {target}: {why} "
            + $"({call.FailureCount} attempts; last: {call.LastFailure ?? "no answer"}). It may or may not have happened.")
        {
            Resolver = request.Step == WriteStep.Commit && locks is not null ? token => locks.FindOutcomeAsync(request, token) : null,
            Waited = waited,
            Refusal = refusal,
        };

    private static string FirstKey(WriteRequest request) =>
        request.Writes.Length == 0 ? "(none)" : ByteOrder.Show(request.Writes.KeyAt(0));
}
