using System.Collections.Concurrent;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Staging;
using ShardForge.Transactions.Commits;

namespace ShardForge.Transactions.Staging;

/// <summary>
/// Brings the outcomes of transactions with staged writes to the shards, also for a coordinator that has died (R88, R90).
/// </summary>
/// <remarks>
/// The outcome key decides. The transaction's own commit writes it, and anybody else may write an abort if the
/// key is still absent, which makes that commit conflict. The key is deleted once all shards of its reach know the outcome. Every step
/// is idempotent, and may run on several nodes at once. Thread-safe.
/// </remarks>
internal sealed class StagedOutcomes(TransactionContext context)
{
    // When each transaction was first reported as silent. Only the upkeep's loop uses this.
    private Dictionary<OperationId, long> _silentSince = [];

    /// <summary>The default of <see cref="BufferBytes"/> for the nodes that open afterwards. Only tests change it.</summary>
    public static long DefaultBufferBytes { get; set; } = 8 * 1024 * 1024;

    /// <summary>The estimated memory of a SQL transaction's buffered rows at which they are staged.</summary>
    public long BufferBytes { get; set; } = Math.Min(DefaultBufferBytes, context.Memory.BytesMax / 8);

    /// <summary>How long an owner may be reported as silent. A leader reports that after two seconds, so this outlasts row locks.</summary>
    public TimeSpan SilenceMax { get; set; } = TimeSpan.FromSeconds(4);

    /// <summary>The <see cref="ShardRequest.RollbackWaitsMax"/> of a transaction that holds row locks. This is about a second.</summary>
    /// <remarks>
    /// Such a transaction meets the staged guard key of a parent that it has locked only if the lock was lost, or if the parent's shard has
    /// heard of a rollback before the guard key's shard.
    /// </remarks>
    public int RollbackWaitsMax { get; set; } = 36;

    /// <summary>For tests: called whenever a request of this node has to wait for a staged write.</summary>
    public Action? OnWait { get; set; }

    /// <summary>For tests: awaited when a transaction is prepared in all shards, and when it has committed but not told them.</summary>
    public Func<StagedPhase, Task>? OnPhase { get; set; }

    /// <summary>The transactions of this node that have staged writes and have not ended. They get heartbeats.</summary>
    public ConcurrentDictionary<OperationId, ClientTransaction> Open { get; } = new();

    /// <summary>Tells the shards of a reach an outcome that is already certain. Never throws.</summary>
    /// <param name="id">The transaction.</param>
    /// <param name="commit">The commit timestamp, or zero if the transaction can never commit.</param>
    /// <param name="reach">The transaction's reach, or null for all shards.</param>
    /// <returns>False if a shard has not confirmed it. Its leader then asks for the outcome itself.</returns>
    public async Task<bool> TellAsync(OperationId id, Timestamp commit, StagedReach? reach)
    {
        try
        {
            StagedTransaction outcome =
                new() { Id = id, Phase = commit.IsZero ? StagedPhase.Ended : StagedPhase.Committed, Commit = commit };
            await new StagingRound(context, outcome, start: null, context.StartBackground)
                .RunAsync(reach?.Slots ?? SlotRange.All, KeysToStage.None).ConfigureAwait(false);
            return true;
        }
        catch (Exception error) when (IsTransient(error))
        {
            return false;
        }
    }

    /// <summary>Aborts a transaction unless it has committed, and tells its shards which it was. Never throws.</summary>
    public async Task DecideAsync(OperationId id, StagedReach? reach)
    {
        try
        {
            byte[] key = StagingRequests.OutcomeKeyOf(id, reach);
            await WriteAsync(key, value: [0]).ConfigureAwait(false);
            (byte[]? value, Timestamp written) = await context.Reads.AskAsync(key, readAt: null, context.Stopping).ConfigureAwait(false);

            // The given reach may be that of an early round. A shard beyond it must hear of a commit, but can find an abort again.
            bool isCommitted = StagingRequests.IsCommitted(value, out StagedReach? final);
            if (value is not null && await TellAsync(id, isCommitted ? written : default, final ?? reach).ConfigureAwait(false))
                await ForgetAsync(id, reach).ConfigureAwait(false);
        }
        catch (Exception error) when (IsTransient(error))
        {
            // The leaders that still have a record try again.
        }
    }

    /// <summary>Deletes the outcome key of a transaction whose outcome all shards have confirmed. Never throws.</summary>
    public async Task ForgetAsync(OperationId id, StagedReach? reach)
    {
        try
        {
            await WriteAsync(StagingRequests.OutcomeKeyOf(id, reach), value: null).ConfigureAwait(false);
        }
        catch (Exception error) when (IsTransient(error))
        {
            // A key of a few bytes stays behind.
        }
    }

    /// <summary>One round of upkeep: resumes publishing, and ends the transactions whose coordinators are gone.</summary>
    public async Task ReviewAsync(IEnumerable<ShardReplica> replicas)
    {
        StagedTransaction[] undecided = [.. replicas.SelectMany(static replica => replica.ReviewStaged()).DistinctBy(static each => each.Id)
            .Where(each => Open.GetValueOrDefault(each.Id) is not { IsOverdue: false })];
        ShardStatus[] states = await Task.WhenAll(undecided.Select(AskAsync)).ConfigureAwait(false);
        Dictionary<OperationId, long> silentSince = [];
        List<Task> deciding = [];
        foreach ((StagedTransaction each, ShardStatus state) in undecided.Zip(states).Where(static pair => pair.Second != ShardStatus.Live))
        {
            long since = silentSince[each.Id] = _silentSince.GetValueOrDefault(each.Id, context.TimeProvider.GetTimestamp());
            if (state == ShardStatus.Decided || context.TimeProvider.GetElapsedTime(since) >= SilenceMax)
                deciding.Add(DecideAsync(each.Id, each.Reach));
        }
        _silentSince = silentSince;
        await Task.WhenAll(deciding).ConfigureAwait(false);
    }

    // A transaction counts as live while its outcome key has no leader, because its heartbeats cannot arrive either.
    private async Task<ShardStatus> AskAsync(StagedTransaction record)
    {
        byte[] outcome = StagingRequests.OutcomeKeyOf(record.Id, record.Reach);
        TransactionRequest status = new() { Question = TransactionRequestKind.Status, Transaction = record.Id, Keys = [outcome] };
        try
        {
            using Deadline deadline = context.StartBackground();
            return (await context.Router.ReadAsync(status, static (request, map) => map.Find(request.Keys[0].Span), deadline)
                .ConfigureAwait(false)).Status;
        }
        catch (Exception error) when (IsTransient(error))
        {
            return ShardStatus.Live;
        }
    }

    // A value is written only if the key is absent.
    private async Task WriteAsync(byte[] key, byte[]? value)
    {
        using Deadline deadline = context.StartBackground();
        WriteRequest request = new()
        {
            Id = context.NextId(),
            KnownTimestamp = await context.Timestamps.NextAsync(deadline.Token).ConfigureAwait(false),
            MayUseReserve = true,
            HasCondition = value is not null,
            Writes = [new KeyWrite(key, value is null ? null : (ReadOnlyMemory<byte>?)value)],
        };
        await context.Router.WriteAsync(request, SingleShard.Find, deadline).ConfigureAwait(false);
    }

    private static bool IsTransient(Exception error) =>
        error is OperationCanceledException or ObjectDisposedException or ShardForgeException;
}
