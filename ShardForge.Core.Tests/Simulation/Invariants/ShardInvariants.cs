using System.Runtime.CompilerServices;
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
        call = Watch(call);
        ValueTask<ShardResponse> answer = HookAttribute.Original(replica).ExecuteAsync(call, cancellationToken);
        return UnwatchAsync(Invariants.ThenAsync<ShardResponse>(answer, response =>
        {
            bool isRead = response.Status == ShardStatus.ConditionFailed || (response.Status == ShardStatus.Ok && call.Request
                is ChangesRequest or ValidateRequest or ((GetRequest or GetManyRequest or ScanRequest) and ReadRequest { Staged: null }));
            if (isRead && RaftInvariants.NewestTerm(replica.Shard, replica.Replica) < newest)
                Invariants.Fail($"answers a read of shard {replica.Shard} that has arrived after another leader's election");
            Check(arrival, call.Request, response);
        }));
    }

    [Hook(typeof(ShardReplica), nameof(ShardReplica.ReadClosedAsync), Kind = HookKind.Wraps)]
    public static ValueTask<ShardResponse?> AnswerAsFollowerAsync(ShardReplica replica, ShardCall call, CancellationToken cancellationToken)
    {
        Arrival arrival = new(replica);
        call = Watch(call);
        return UnwatchAsync(Invariants.ThenAsync(
            HookAttribute.Original(replica).ReadClosedAsync(call, cancellationToken), response => Check(arrival, call.Request, response)));
    }

    [Hook(typeof(ShardReplica), nameof(ShardReplica.TryLockNow), Kind = HookKind.Wraps)]
    public static ShardResponse? TryLockLocally(ShardReplica replica, PessimisticLockRequest request, Epoch epoch)
    {
        Arrival arrival = new(replica);
        ShardResponse? response = HookAttribute.Original(replica).TryLockNow(request, epoch);
        if (Invariants.Apply)
            Check(arrival, request, response);
        return response;
    }

    [Hook(typeof(ShardReplica), nameof(ShardReplica.TryGetNow), Kind = HookKind.Wraps)]
    public static bool TryGetKnownLocally(ShardReplica replica, KnownVersion known, Epoch epoch, Timestamp readAt, out byte[]? value)
    {
        Arrival arrival = new(replica);
        bool isRead = HookAttribute.Original(replica).TryGetNow(known, epoch, readAt, out value);
        if (isRead && Invariants.Apply)
            arrival.NoteGet(known.Key, readAt, KeyModel.HashOrNull(value));
        return isRead;
    }

    [Hook(typeof(ShardReplica), nameof(ShardReplica.ReadNow), Kind = HookKind.Wraps)]
    public static void ReadBatchLocally(ShardReplica replica, ReadBatch batch, Span<int> places, Epoch epoch, Timestamp readAt)
    {
        Arrival arrival = new(replica);
        int[] asked = Array.FindAll(places.ToArray(), place => !batch.IsKnown(place));
        HookAttribute.Original(replica).ReadNow(batch, places, epoch, readAt);
        foreach (int place in asked.Where(place => Invariants.Apply && batch.IsKnown(place)))
            arrival.NoteGet(batch.KeyAt(place), readAt, batch.TryGetValue(place, out ReadOnlySpan<byte> it) ? KeyModel.HashOf(it) : null);
    }

    [Hook(typeof(ShardReplica), nameof(ShardReplica.TryGetNow), Kind = HookKind.Wraps)]
    public static bool TryGetLocally(ShardReplica replica, ReadOnlySpan<byte> key, Epoch epoch, Timestamp readAt, out byte[]? value)
    {
        Arrival arrival = new(replica);
        bool isRead = HookAttribute.Original(replica).TryGetNow(key, epoch, readAt, out value);
        if (isRead && Invariants.Apply)
            arrival.NoteGet(key, readAt, KeyModel.HashOrNull(value));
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

    private static ShardCall Watch(ShardCall call) =>
        Invariants.Apply && call.Request is ScanRequest { Staged: null, Program: { } program and not ISearchPushdown } scan
            ? call with { Request = scan with { Program = new WatchedPushdown(program) } } : call;

    private static async ValueTask<T> UnwatchAsync<T>(ValueTask<T> answer)
    {
        T response = await answer.ConfigureAwait(false);
        return response is ShardResponse { Computed: WatchedPushdown.Page page } watched
            ? (T)(object)(watched with { Computed = page.Result }) : response;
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
                arrival.NoteGet(get.Key.Span, get.ReadAt ?? Timestamp.Max, KeyModel.HashOrNull(response.Value));
                break;
            case PessimisticLockRequest locking:
                Store.Reads.NoteGet(locking.Key.Span, response.Timestamp, response.Timestamp, KeyModel.HashOrNull(response.Value));
                break;
            case GetManyRequest many:
                byte[]?[] values = new byte[many.Keys.Count][];
                for (int i = 0, count = ValuePage.Read(response.Value, values); i < count; i++)
                    arrival.NoteGet(many.Keys[i].Span, many.ReadAt, KeyModel.HashOrNull(values[i]));
                break;
            case ScanRequest scan:
                Store.NoteRead(arrival.Replica.Shard, scan.Range, arrival.TimestampOf(scan.ReadAt));
                NotePage(arrival, scan, response);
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

    private static void NotePage(Arrival arrival, ScanRequest scan, ShardResponse page)
    {
        if (scan.Program is not (null or WatchedPushdown) || arrival.OwnKeys is not { } isOwn)
            return;
        ScanRecord record = new(scan.Range, isOwn)
        {
            At = scan.ReadAt,
            Reverse = scan.Reverse,
            After = scan.After,
            Entries = (page.Computed as WatchedPushdown.Page)?.Entries ?? [],
            IsComplete = !page.HasMore,
        };
        record.AddPage(page, scan.Content);
        Store.Reads.NoteScan(record);
    }

    // A validation is a read at the commit timestamp, which must find nothing above the start (R16).
    private static void CheckValidation(Arrival arrival, ValidateRequest reads)
    {
        foreach (ReadOnlyMemory<byte> key in reads.ReadKeys)
        {
            Store[key.Span].CheckUnchanged(reads.Transaction, reads.Start, reads.Commit);
            Store[key.Span].NoteRead(reads.Commit);
            Store.Reads.NoteValidation(Store[key.Span], reads.Start, reads.Commit);
        }

        foreach (KeyRange range in reads.ReadRanges)
        {
            Store.NoteRead(arrival.Replica.Shard, range, reads.Commit);
            if (arrival.OwnKeys is { } isOwn)
                Store.Reads.NoteValidation(StoreModel.Copy(range), isOwn, reads.Start, reads.Commit);
        }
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

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_core")]
    private static extern ref ReplicaCore CoreOf(ShardReplica replica);

    /// <summary>What was true when a request arrived at a replica.</summary>
    private readonly struct Arrival(ShardReplica replica)
    {
        private readonly ShardShape _shape = CoreOf(replica).Shape;

        public ShardReplica Replica { get; } = replica;

        public Timestamp Issued { get; } = TimestampInvariants.Issued;

        public Timestamp HistoryLimit { get; } = replica.HistoryLimit;

        /// <summary>Tells the keys of the shard. It is null if a split has come between the request and its answer.</summary>
        public Func<KeyModel, bool>? OwnKeys => CoreOf(Replica).Shape == _shape && (_shape.Slots, Replica.Options.PartitionRule)
            is var (slots, rule) ? key => slots.Contains(rule.SlotOf(key.Bytes)) : null;

        public void NoteGet(ReadOnlySpan<byte> key, Timestamp readAt, ulong? value)
        {
            Timestamp from = TimestampOf(readAt);
            Store[key].NoteRead(from);
            Store.Reads.NoteGet(key, from, readAt == Timestamp.Max ? TimestampInvariants.Issued.Next.Spaced : readAt, value);
        }

        /// <summary>Checks the timestamp of a read that was answered. A read of the newest is one at the oracle's last (R08).</summary>
        public Timestamp TimestampOf(Timestamp readAt)
        {
            if (readAt < HistoryLimit)
                Invariants.Fail($"answers a read of shard {Replica.Shard} at {readAt}, below the history limit {HistoryLimit} (R28)");
            return readAt == Timestamp.Max ? Issued : readAt;
        }
    }
}
