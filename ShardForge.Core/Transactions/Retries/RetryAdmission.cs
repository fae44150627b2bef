using ShardForge.Common;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;

namespace ShardForge.Transactions.Retries;

/// <summary>
/// A call's position in the retry queue after a conflict. One leader keeps that queue for the whole cluster (<see cref="RetryQueue"/>), so
/// that calls for the same keys run one after the other instead of conflicting again.
/// </summary>
/// <remarks>The queue is advisory: without an answer, or after a timeout, the call proceeds anyway. Not thread-safe.</remarks>
internal sealed class RetryAdmission(TransactionContext context)
{
    // Far longer than a queue of hundreds takes. The wait must be bounded, because a call ahead may depend on this caller.
    private static readonly TimeSpan s_waitLimit = TimeSpan.FromSeconds(1);

    private OperationId _call;

    /// <summary>Waits until the call is first in the queue for these keys. If the set of keys has grown, the call queues again.</summary>
    public async ValueTask TakeAsync(IReadOnlyList<byte[]> keys, TimeSpan left, CancellationToken cancellationToken)
    {
        if (_call.IsNone)
            _call = context.NextId();
        ulong[] hashes = new ulong[keys.Count];
        for (int i = 0; i < hashes.Length; i++)
            hashes[i] = ContendedKeys.HashOf(keys[i]);
        using Deadline deadline = context.StartCall(left < s_waitLimit ? left : s_waitLimit, cancellationToken);
        AdmissionRequest request = new() { Call = _call, Keys = hashes };
        try
        {
            ShardStatus status = ShardStatus.Waiting;
            long begun = context.TimeProvider.GetTimestamp();
            while (status == ShardStatus.Waiting && !deadline.Token.IsCancellationRequested)
                status = (await context.Router.ReadAsync(request, static (_, map) => map.Shards[0], deadline).ConfigureAwait(false)).Status;
            if (context.TimeProvider.GetElapsedTime(begun) < TransactionContext.NoticeableWait)
                return;
            foreach (ulong hash in hashes)
                context.Contended.NoteWait(hash);
        }
        catch (ShardUnavailableException)
        {
            // Proceed without a queue position; the only risk is another conflict.
        }

        cancellationToken.ThrowIfCancellationRequested();
    }

    /// <summary>Leaves the queue, so that the next call proceeds at once. If the message is lost, the position times out.</summary>
    public void End()
    {
        if (_call.IsNone || context.Router.Maps.Current is not { } map)
            return;
        AdmissionRequest request = new() { Call = _call, IsOver = true };
        context.Background.Track(context.Router.PostAsync(request, map.Shards[0], CancellationToken.None));
    }
}
