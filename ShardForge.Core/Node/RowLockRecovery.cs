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

    public async Task<IReadOnlyList<ReportedRowLock>> CollectAsync(SlotRange slots, bool isRecovery)
    {
        List<ReportedRowLock> locks = context.RowLocks.Report(slots, isRecovery);
        if (!context.Features.AreKnown(FeatureLevels.Locks))
            return locks;
        ArrayBufferWriter<byte> question = new();
        new ShardWriter(question).Slots(slots);
        new ShardWriter(question).Byte(isRecovery ? (byte)1 : (byte)0);
        foreach (byte[]? answer in await peers.AskAsync(PeerService.RowLocks, question.WrittenSpan.ToArray()).ConfigureAwait(false))
            OpenRowLocks.Decode(answer, locks);
        return locks;
    }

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
