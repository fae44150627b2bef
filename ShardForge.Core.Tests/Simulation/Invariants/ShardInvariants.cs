using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Transactions.Locks;

namespace ShardForge.Tests.Simulation;

/// <summary>Checks what replicas answer against the <see cref="StoreModel"/>, and tells it what they have promised.</summary>
internal static class ShardInvariants
{
    private static StoreModel Store => Invariants.Store;

    [Hook(typeof(ShardReplica), nameof(ShardReplica.ExecuteAsync), Kind = HookKind.Wraps)]
    public static ValueTask<ShardResponse> AnswerAsLeaderAsync(ShardReplica replica, ShardCall call, CancellationToken cancellationToken)
    {
        (Arrival arrival, Term newest) = (new(replica), RaftInvariants.NewestTerm(replica.Shard));
        return Invariants.ThenAsync(HookAttribute.Original(replica).ExecuteAsync(call, cancellationToken), response =>
        {
            bool isRead = response.Status == ShardStatus.ConditionFailed || (response.Status == ShardStatus.Ok && call.Request
                is ChangesRequest or ValidateRequest or ((GetRequest or GetManyRequest or ScanRequest) and ReadRequest { Staged: null }));
            if (isRead && RaftInvariants.NewestTerm(replica.Shard, replica.Replica) < newest)
                Invariants.Fail($"answers a read of shard {replica.Shard} that has arrived after another leader's election");
            Check(arrival, call.Request, response);
        });
    }

    [Hook(typeof(ShardReplica), nameof(ShardReplica.ReadClosedAsync), Kind = HookKind.Wraps)]
    public static ValueTask<ShardResponse?> AnswerAsFollowerAsync(ShardReplica replica, ShardCall call, CancellationToken cancellationToken)
    {
        Arrival arrival = new(replica);
        return Invariants.ThenAsync(
            HookAttribute.Original(replica).ReadClosedAsync(call, cancellationToken), response => Check(arrival, call.Request, response));
    }

    [Hook(typeof(ShardReplica), nameof(ShardReplica.TryGetNow), Kind = HookKind.Wraps)]
    public static bool TryGetLocally(ShardReplica replica, ReadOnlySpan<byte> key, Epoch epoch, Timestamp readAt, out byte[]? value)
    {
        Arrival arrival = new(replica);
        bool isRead = HookAttribute.Original(replica).TryGetNow(key, epoch, readAt, out value);
        if (isRead && Invariants.Apply)
            Store[key].NoteRead(arrival.TimestampOf(readAt));
        return isRead;
    }

    [Hook(typeof(ShardReplica), nameof(ShardReplica.TryOpenRange), Kind = HookKind.Wraps)]
    public static bool TryScanLocally(ShardReplica replica, in PlacedRange range, Epoch epoch, Timestamp readAt, bool reverse,
        out RangeReader? reader, bool passesCacheBy)
    {
        Arrival arrival = new(replica);
        bool isRead = HookAttribute.Original(replica).TryOpenRange(range, epoch, readAt, reverse, out reader, passesCacheBy);
        if (isRead && Invariants.Apply)
            Store.NoteRead(replica.Shard, range.Keys, arrival.TimestampOf(readAt));
        return isRead;
    }

    [Hook(typeof(ReplicaBarrier), nameof(ReplicaBarrier.PromiseAsync), Kind = HookKind.Wraps)]
    public static Task<ReadPromise?> PassBarrierAsync(ReplicaBarrier barrier, Timestamp readAt, Deadline deadline, bool waitsForWrites) =>
        Invariants.ThenAsync<ReadPromise?>(new(HookAttribute.Original(barrier).PromiseAsync(readAt, deadline, waitsForWrites)), answer =>
        {
            if (answer is { } promise)
                Store.Close(promise.Shard, promise.Closed);
        }).AsTask();

    [Hook(typeof(CommitHints), nameof(CommitHints.LookAt), Kind = HookKind.Wraps)]
    public static LockVisibility ReadThroughLock(
        CommitHints hints, LockRecord met, Timestamp readAt, IReadOnlyList<DecidedTransaction> decided, out Timestamp commit)
    {
        LockVisibility visibility = HookAttribute.Original(hints).LookAt(met, readAt, decided, out commit);
        if (!commit.IsZero && !StagedTransaction.IsStaged(met) && Invariants.Apply)
            Store[met.Transaction].Believe(commit);
        return visibility;
    }

    [Hook(typeof(CommitHints), nameof(CommitHints.Hint), Kind = HookKind.Wraps)]
    public static void TakeHint(CommitHints hints, OperationId transaction, Timestamp commit, IReadOnlyList<ReadOnlyMemory<byte>> keys)
    {
        HookAttribute.Original(hints).Hint(transaction, commit, keys);
        if (hints.Contains(transaction) && Invariants.Apply)
            Store[transaction].Believe(hints.Find(transaction));
    }

    [Hook(typeof(KnownOutcomes), nameof(KnownOutcomes.Add), Kind = HookKind.Observes)]
    public static void LearnOutcome(object outcomes, OperationId id, Timestamp commit, bool isDurable)
    {
        if (Invariants.Apply)
            Store[id].Believe(commit);
    }

    private static void Check(Arrival arrival, ShardRequest request, ShardResponse? response)
    {
        Chronicle.NoteCall(arrival.Replica, request, response);
        if (response is { Status: ShardStatus.Missing } && request is WriteRequest { Step: WriteStep.Mark } mark)
            Store[mark.Id].Bar(Store[mark.Writes[0].Key.Span]);
        if (response is not { Status: ShardStatus.Ok } || request is ReadRequest { Staged: not null })
            return;
        switch (request)
        {
            case GetRequest get:
                Store.CheckGet(Store[get.Key.Span], arrival.TimestampOf(get.ReadAt ?? Timestamp.Max), response.Timestamp, response.Value);
                break;
            case GetManyRequest many:
                Store[many.Keys[0].Span].NoteRead(arrival.TimestampOf(many.ReadAt));
                break;
            case ScanRequest scan:
                Store.NoteRead(arrival.Replica.Shard, scan.Range, arrival.TimestampOf(scan.ReadAt));
                break;
            case ChangesRequest changes:
                Store.Feeds.CheckPage(changes, arrival.Replica.Options.PartitionRule, response, Store);
                break;
            case TransactionRequest { Question: TransactionRequestKind.Close }:
                Store.Close(arrival.Replica.Shard, response.Timestamp);
                break;
            case ValidateRequest validation:
                Store[validation.Transaction].IsValidated = true;
                CheckValidation(arrival, validation);
                break;
            case WriteRequest { Step: WriteStep.Commit or WriteStep.Prewrite, Writes.Length: > 0 } write:
                CheckWrite(arrival, write, response.Timestamp);
                break;
        }
    }

    // A validation is a read at the commit timestamp, which must find nothing above the start (R16).
    private static void CheckValidation(Arrival arrival, ValidateRequest reads)
    {
        foreach (ReadOnlyMemory<byte> key in reads.ReadKeys)
        {
            Store[key.Span].CheckUnchanged(reads.Transaction, reads.Start, reads.Commit);
            Store[key.Span].NoteRead(reads.Commit);
        }

        foreach (KeyRange range in reads.ReadRanges)
            Store.NoteRead(arrival.Replica.Shard, range, reads.Commit);
    }

    private static void CheckWrite(Arrival arrival, WriteRequest write, Timestamp commit)
    {
        if (write.LockLease != 0 && TimestampInvariants.HasLeaseEnded(write.LockLease, commit))
            Invariants.Fail($"lets {write.Id} write at {commit}, when its lock lease {write.LockLease} had ended (R101)");

        // A key that was guessed below the history limit may have lost tombstones that the model still has (R93).
        for (int i = 0; i < write.Writes.Length; i++)
        {
            if (write.StartOf(i) is { } start && (start == write.Start || start >= arrival.Replica.HistoryLimit))
                Store[write.Writes[i].Key.Span].CheckUnchanged(write.Id, start, commit);
        }

        // The rest is about what this request has done, and not an earlier attempt.
        if (write.Step != WriteStep.Commit || commit <= arrival.Issued.Next.Spaced)
            return;
        if ((write.Start ?? write.KnownTimestamp) < arrival.HistoryLimit)
            Invariants.Fail($"commits {write.Id}, which began below the history limit {arrival.HistoryLimit} (R12, R22)");
        if (arrival.Issued.Milliseconds - write.KnownTimestamp.Milliseconds > arrival.Replica.Options.Horizon.TotalMilliseconds)
            Invariants.Fail($"commits {write.Id}, which is older than the horizon (R18)");
        CheckValidation(arrival, new()
        {
            Transaction = write.Id,
            Start = write.Start ?? commit,
            Age = write.Age,
            Commit = commit,
            ReadKeys = write.ReadKeys,
            ReadRanges = write.ReadRanges,
        });
    }

    /// <summary>What was true when a request arrived at a replica.</summary>
    private readonly struct Arrival(ShardReplica replica)
    {
        public ShardReplica Replica { get; } = replica;

        public Timestamp Issued { get; } = TimestampInvariants.Issued;

        public Timestamp HistoryLimit { get; } = replica.HistoryLimit;

        /// <summary>Checks the timestamp of a read that was answered. A read of the newest is one at the oracle's last (R08).</summary>
        public Timestamp TimestampOf(Timestamp readAt)
        {
            if (readAt < HistoryLimit)
                Invariants.Fail($"answers a read of shard {Replica.Shard} at {readAt}, below the history limit {HistoryLimit} (R28)");
            return readAt == Timestamp.Max ? Issued : readAt;
        }
    }
}
