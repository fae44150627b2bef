using System.Buffers;
using ShardForge.Network;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Rows;
using ShardForge.Transactions;
using ShardForge.Transactions.Locks;

namespace ShardForge.Node;

/// <summary>Asks all nodes, for a shard's leader, which row and key locks their transactions hold (R60), and answers such questions.
/// </summary>
/// <remarks>A node that does not answer loses its lock lease (R102).</remarks>
internal sealed class RowLockRecovery : IPeerRequestHandler, ILockHolders
{
    private static readonly TimeSpan s_retryPause = TimeSpan.FromMilliseconds(100);

    private readonly TransactionContext _context;
    private readonly PeerBroadcast _peers;

    public RowLockRecovery(TransactionContext context, PeerBroadcast peers)
    {
        (_context, _peers) = (context, peers);
        context.RollCall!.Register(RollCallTopic.RowLocks, question => Task.FromResult(ReportRowLocks(question)));
        context.RollCall.Register(RollCallTopic.KeyLocks, question => Task.FromResult(ReportKeyLocks(question)));
        context.RollCall.Register(RollCallTopic.OpenTransactions, question => Task.FromResult(ReportOpen(question)));
    }

    public bool IsOpenHere(OperationId transaction) => _context.RowLocks.Contains(transaction);

    /// <summary>Collects the row locks of all nodes for a new lock table. Returns null if this node stops first.</summary>
    public async Task<IReadOnlyList<ReportedRowLock>?> RecoverAsync(SlotRange slots)
    {
        List<ReportedRowLock> locks = _context.RowLocks.Report(slots, isRecovery: true);
        List<byte[]>? answers = await AskAllAsync(RollCallTopic.RowLocks, Encode(slots, isRecovery: true)).ConfigureAwait(false);
        answers?.ForEach(answer => OpenRowLocks.Decode(answer, locks));
        return answers is null ? null : locks;
    }

    /// <summary>Collects the row locks of the nodes that answer, until some holders have been reported (R94).</summary>
    public async Task<IReadOnlyList<ReportedRowLock>> CollectAsync(SlotRange slots, IReadOnlyList<OperationId> holders)
    {
        List<ReportedRowLock> locks = _context.RowLocks.Report(slots, isRecovery: false);
        if (HasAll(locks, holders))
            return locks;
        IEnumerable<Task<byte[]?>> asked = _peers.AskEach(PeerService.RowLocks, Encode(slots, isRecovery: false));
        await foreach (Task<byte[]?> answer in Task.WhenEach(asked).ConfigureAwait(false))
        {
            OpenRowLocks.Decode(await answer.ConfigureAwait(false), locks);
            if (HasAll(locks, holders))
                break;
        }

        return locks;
    }

    public async Task<IReadOnlyList<ReportedKeyLock>?> FindKeyLocksAsync(SlotRange slots)
    {
        byte[] question = Encode(slots, isRecovery: true);
        if (await AskAllAsync(RollCallTopic.KeyLocks, question).ConfigureAwait(false) is not { } answers)
            return null;
        List<ReportedKeyLock> locks = [];
        foreach (byte[] answer in answers.Append(ReportKeyLocks(question)))
        {
            for (ShardReader reader = new(answer); !reader.IsAtEnd;)
            {
                locks.Add(new ReportedKeyLock(reader.Id(), reader.Timestamp(), reader.Bytes()));
                _ = reader.Byte();
            }
        }

        return locks;
    }

    public async Task<IReadOnlySet<OperationId>?> FindOpenAsync(IReadOnlyList<OperationId> transactions)
    {
        byte[] question = Encode(transactions);
        return (await AskAllAsync(RollCallTopic.OpenTransactions, question).ConfigureAwait(false))?
            .Append(ReportOpen(question)).SelectMany(DecodeIds).ToHashSet();
    }

    public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        if (request.Peer.Purpose != HandshakePurpose.Link)
            return PeerReply.Empty;
        byte[] question = request.Payload.ToArray();
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        return PeerReply.Copy(ReportRowLocks(question));
    }

    private static bool HasAll(List<ReportedRowLock> locks, IReadOnlyList<OperationId> holders) =>
        !holders.Except(locks.Select(static each => each.Transaction)).Any();

    private async Task<List<byte[]>?> AskAllAsync(RollCallTopic topic, byte[] question)
    {
        while (!_context.Stopping.IsCancellationRequested)
        {
            try
            {
                return await _context.RollCall!.AskAllAsync(topic, new(question)).ConfigureAwait(false);
            }
            catch (Exception error) when (error is ShardForgeException or OperationCanceledException or ObjectDisposedException)
            {
                await Task.Delay(s_retryPause, _context.Stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }

        return null;
    }

    private byte[] ReportRowLocks(byte[] question) =>
        OpenRowLocks.Encode(_context.RowLocks.Report(new ShardReader(question).Slots(), isRecovery: question is not [.., 0]));

    /// <remarks>Each lock is <c>| transaction 16 | age 8 | key | unused 1 |</c>.</remarks>
    private byte[] ReportKeyLocks(byte[] question)
    {
        SlotRange slots = new ShardReader(question).Slots();
        List<ReportedKeyLock> locks = [];
        _context.RowLocks.CountRecovery(slots);
        foreach ((_, TransactionLocks open) in _context.OpenLocks)
            open.Report(slots, locks);
        ArrayBufferWriter<byte> bytes = new();
        ShardWriter writer = new(bytes);
        foreach (ReportedKeyLock held in locks)
        {
            writer.Id(held.Transaction);
            writer.UInt64(held.Age.Value);
            writer.Bytes(held.Key);
            writer.Byte(0);
        }

        return bytes.WrittenSpan.ToArray();
    }

    private byte[] ReportOpen(byte[] question) =>
        Encode(DecodeIds(question).Where(id => _context.RowLocks.Contains(id) || _context.OpenLocks.ContainsKey(id)));

    private static byte[] Encode(SlotRange slots, bool isRecovery)
    {
        ArrayBufferWriter<byte> question = new();
        new ShardWriter(question).Slots(slots);
        new ShardWriter(question).Byte(isRecovery ? (byte)1 : (byte)0);
        return question.WrittenSpan.ToArray();
    }

    private static byte[] Encode(IEnumerable<OperationId> ids)
    {
        ArrayBufferWriter<byte> bytes = new();
        foreach (OperationId id in ids)
            new ShardWriter(bytes).Id(id);
        return bytes.WrittenSpan.ToArray();
    }

    private static List<OperationId> DecodeIds(byte[] bytes)
    {
        List<OperationId> ids = [];
        for (ShardReader reader = new(bytes); !reader.IsAtEnd;)
            ids.Add(reader.Id());
        return ids;
    }
}
