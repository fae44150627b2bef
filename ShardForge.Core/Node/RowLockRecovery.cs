using System.Buffers;
using ShardForge.Metadata;
using ShardForge.Network;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Rows;
using ShardForge.Transactions;
using ShardForge.Transactions.Locks;

namespace ShardForge.Node;

/// <summary>Collects, for a shard's new leader, the row locks that the transactions of all nodes hold in its slots (R60).</summary>
/// <remarks>The locks of a node that does not answer are lost, and its transactions may fail at their commits.</remarks>
internal sealed class RowLockRecovery(TransactionContext context, PeerBroadcast peers) : IPeerRequestHandler
{
    public bool IsOpenHere(OperationId transaction) => context.RowLocks.Contains(transaction);

    /// <summary>Collects the locks of all nodes for a recovery, or only until some holders have been reported (R94).</summary>
    public async Task<IReadOnlyList<ReportedRowLock>> CollectAsync(SlotRange slots, IReadOnlyList<OperationId>? holders)
    {
        bool isRecovery = holders is null;
        List<ReportedRowLock> locks = context.RowLocks.Report(slots, isRecovery);
        if (!context.Features.AreKnown(FeatureLevels.Locks) || HasAll(locks, holders))
            return locks;
        ArrayBufferWriter<byte> question = new();
        new ShardWriter(question).Slots(slots);
        new ShardWriter(question).Byte(isRecovery ? (byte)1 : (byte)0);
        IEnumerable<Task<byte[]?>> asked = peers.AskEach(PeerService.RowLocks, question.WrittenSpan.ToArray());
        await foreach (Task<byte[]?> answer in Task.WhenEach(asked).ConfigureAwait(false))
        {
            OpenRowLocks.Decode(await answer.ConfigureAwait(false), locks);
            if (HasAll(locks, holders))
                break;
        }

        return locks;
    }

    private static bool HasAll(List<ReportedRowLock> locks, IReadOnlyList<OperationId>? holders) =>
        holders is not null && !holders.Except(locks.Select(static each => each.Transaction)).Any();

    public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        if (request.Peer.Purpose != HandshakePurpose.Link)
            return PeerReply.Empty;
        SlotRange slots = new ShardReader(request.Payload.Span).Slots();
        bool isRecovery = request.Payload.Span is not [.., 0];
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        return PeerReply.Copy(OpenRowLocks.Encode(context.RowLocks.Report(slots, isRecovery)));
    }
}
