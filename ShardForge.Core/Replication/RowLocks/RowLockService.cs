using System.Runtime.InteropServices;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Replication.Staging;

namespace ShardForge.Replication.RowLocks;

/// <summary>Answers <see cref="RowLockRequest"/>s at a shard's leader: it grants locks, and reads each key under its lock (R59).</summary>
/// <remarks>The lock table is not replicated. A new leader, and each half of a split, asks all nodes for the locks of their transactions
/// before it grants one or lets a commit write a row (R60).</remarks>
internal sealed class RowLockService(ReplicaCore core, PointReads reads, StagedRowLocks staged) : ReplicaPart(core)
{
    private const int AnswerBytesMax = 4 * 1024 * 1024, VersionsWalkedMax = 256;

    // From this many keys on, one seek costs less than their point reads, and they would raise many buckets of the timestamp cache.
    private const int RunKeysMin = 32;

    /// <summary>Whether a write has to wait for <see cref="PrepareWriteAsync"/> before it can be checked against the locks.</summary>
    public bool IsUnknownFor(WriteRequest write) =>
        write is { Start: not null, Step: WriteStep.Commit or WriteStep.Prewrite or WriteStep.Stage }
        && write.Writes.Exists(static each => NamespaceKey.NamespaceOf(each.Key) == KeyNamespace.Tables)
        && Core.Leader is { } leader && !(leader.RowLocks is { Recovery.IsCompleted: true } table && table.IsOf(Core.Shape));

    /// <returns>Null once the lock table is rebuilt, or a refusal if the write cannot proceed.</returns>
    public async ValueTask<ShardResponse?> PrepareWriteAsync(CancellationToken cancellationToken)
    {
        try
        {
            return await RecoverAsync(cancellationToken).ConfigureAwait(false) is null ? NotLeader() : null;
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("row locks", error);
        }
    }

    /// <returns>The rebuilt lock table of the current term and range, or null if this replica does not lead.</returns>
    private async ValueTask<RowLockTable?> RecoverAsync(CancellationToken cancellationToken)
    {
        (LeaderState? leader, _) = await EnterAsync(cancellationToken).ConfigureAwait(false);
        if (leader is null)
            return null;
        if (leader.RowLocks is not { } table || !table.IsOf(Core.Shape))
            table = Renew(leader);
        await table.Recovery.WaitAsync(cancellationToken).ConfigureAwait(false);
        return table;
    }

    private RowLockTable Renew(LeaderState leader)
    {
        RowLockTable? old;
        RowLockTable table;
        TaskCompletionSource recovered = new(TaskCreationOptions.RunContinuationsAsynchronously);
        lock (Core.Gate)
        {
            if ((old = leader.RowLocks)?.IsOf(Core.Shape) == true)
                return old;
            leader.RowLocks = table = new RowLockTable(Core.Shape, Options.TimeProvider, Options.RowLockLife, Core.Continuations)
            {
                Recovery = recovered.Task,
                IsOpenHere = Options.IsOpenHere,
                Holders = Options.LockHolders,
            };
        }

        old?.Lose();
        _ = RestoreAsync(table, recovered);
        return table;
    }

    private async Task RestoreAsync(RowLockTable table, TaskCompletionSource recovered)
    {
        // A table without the reports must grant nothing. Its requests end with the node.
        if ((Options.FindRowLocks is { } find ? await find(table.Shape.Slots).ConfigureAwait(false) : []) is not { } locks)
            return;
        table.Restore(locks);
        recovered.SetResult();
    }

    public async ValueTask<ShardResponse> AnswerAsync(RowLockRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        try
        {
            if (await RecoverAsync(cancellationToken).ConfigureAwait(false) is not { } table
                || Core.Leader is not { } leader || leader.RowLocks != table)
            {
                return NotLeader();
            }

            if (CheckRanges(table.Shape, epoch) is { } other)
                return other;
            for (int i = 0; i < request.Items.Count; i++)
            {
                if (CheckKey(table.Shape, epoch, request.Items[i].Key) is { } wrong)
                    return wrong;
            }

            table.Sweep();
            while (Options.ListRowLocks is { } list && table.FindSilentWriters(request) is (SlotRange slots, { } holders))
            {
                long askedAt = table.LowerCount;
                if (table.TryNoteWriters(await list(slots, holders).WaitAsync(cancellationToken).ConfigureAwait(false), askedAt))
                    break;
            }

            if (request.Step is RowLockStep.Try or RowLockStep.Wait or RowLockStep.Peek)
            {
                await table.RecallAsync(request, Options.FindRowLocks).WaitAsync(cancellationToken).ConfigureAwait(false);
                await table.ReviewHoldersAsync(request).WaitAsync(cancellationToken).ConfigureAwait(false);
                return await LockAsync(leader, table, request, cancellationToken).ConfigureAwait(false);
            }

            // A recall may be about to restore a lock that this request releases.
            if (request.Step is RowLockStep.Lower or RowLockStep.End)
                await table.Recall.WaitAsync(cancellationToken).ConfigureAwait(false);
            if (request.Step == RowLockStep.Lower)
                table.Lower(request, request.Items);
            else if (request.Step == RowLockStep.End)
                table.End(request.Transaction, request.MayBeOvertaken ? request.Number : 0);
            else if (request.Step == RowLockStep.Heartbeat)
                table.Hear(request.Transaction);
            OperationId[] blockers = request.Step == RowLockStep.Inspect ? table.FindBlockers(request.Transaction) : [];
            return await ConfirmAsync(leader, table, new([], blockers, table.Count), cancellationToken).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("row locks", error);
        }
    }

    // The lease is checked last: a lock is valid only if no other leader had started when it was granted.
    private async ValueTask<ShardResponse> ConfirmAsync(
        LeaderState leader, RowLockTable table, RowLockAnswer answer, CancellationToken cancellationToken) =>
        !await MayReadAsync(leader, cancellationToken).ConfigureAwait(false) || leader.IsLost ? NotLeader()
        : !table.IsOf(Core.Shape) ? Responses.WrongShard(Core.Shape.Epoch)
        : new ShardResponse { Status = ShardStatus.Ok, Epoch = table.Shape.Epoch, RowLocks = answer };

    private async ValueTask<ShardResponse> LockAsync(
        LeaderState leader, RowLockTable table, RowLockRequest request, CancellationToken cancellationToken)
    {
        RowLockResult[] results = new RowLockResult[request.Items.Count];
        table.TryLock(request, results);
        ShardResponse? refusal = request.Step == RowLockStep.Peek ? PeekStaged(table, request, results)
            : await ReadAllAsync(leader, table, request, results, cancellationToken).ConfigureAwait(false);
        if (refusal is null && request.Step == RowLockStep.Peek && request.Snapshot != Timestamp.Max)
            await ReadFreeAsync(table.Shape, request, results, cancellationToken).ConfigureAwait(false);
        if (refusal is null && request.Step == RowLockStep.Wait && results[0].IsBlocked
            && !(request.Items[0].ReportsNewer && results[0].Value is not null))
        {
            Task ended = table.EnqueueAsync(request.Transaction, request.Number, request.Items[0]);
            long begun = Options.TimeProvider.GetTimestamp();
            TimeSpan longest = TimeSpan.FromMilliseconds(request.WaitMilliseconds);
            if (longest > TimeSpan.Zero && await TryWaitAsync(ended, longest, cancellationToken).ConfigureAwait(false))
            {
                request = request with { Snapshot = Timestamp.Earlier(request.Snapshot, results[0].Written) };
                table.TryLock(request, results);
                refusal = await ReadAllAsync(leader, table, request, results, cancellationToken).ConfigureAwait(false);
            }

            Options.Instruments.WaitedForLocks(Options.TimeProvider.GetElapsedTime(begun));
        }

        for (int i = 0; refusal is null && i < results.Length; i++)
        {
            if (request.Items[i].Standing != 0 && results[i].IsPresent && table.TryStand(request.Transaction, request.Items[i].Key))
                results[i] = results[i] with { IsStanding = true };
        }

        RowLockAnswer answer = new(results, [], Math.Max(table.Count - table.StandingCount, 0))
        {
            LockedKeys = request.ListedPrefix is not null && Array.Exists(results, static result => result.IsBlocked)
                ? table.ListBlocked(request) : null,
        };
        if (refusal is null && request.Draws is not null && RowLockResult.AreKept(request.Items, results) && Options.DrawKeys is { } draw
            && await draw(request.Draws, table.Shape.Slots, cancellationToken).ConfigureAwait(false) is { } drawn)
        {
            request = request with { Items = ItemsOf(drawn, table, request.Transaction) };
            RowLockResult[] more = new RowLockResult[drawn.Keys.Length];
            table.TryLock(request, more);

            // After a refusal the sender would draw other numbers, so it is left to ask for these keys again.
            if (await ReadAllAsync(leader, table, request, more, cancellationToken).ConfigureAwait(false) is not null)
                Array.Fill(more, new RowLockResult(RowLockOutcome.Postponed));
            answer = answer with { Results = [.. results, .. more], Drawn = drawn };
        }

        return refusal ?? await ConfirmAsync(leader, table, answer, cancellationToken).ConfigureAwait(false);
    }

    private static RowLockItem[] ItemsOf(DrawnKeys drawn, RowLockTable table, OperationId transaction) =>
        drawn.ToItems(key => table.LevelOf(transaction, key));

    private ShardResponse? PeekStaged(RowLockTable table, RowLockRequest request, RowLockResult[] results)
    {
        for (int i = 0; i < results.Length; i++)
        {
            if (staged.Check(table, request, request.Items[i], out RowLockOutcome? blocked) is { } refusal)
                return refusal;
            if (blocked is { } outcome)
                results[i] = new RowLockResult(outcome);
        }
        return null;
    }

    /// <summary>Adds the committed versions of the free keys, as far as they can be read without waiting for a write.</summary>
    private async ValueTask ReadFreeAsync(
        ShardShape shape, RowLockRequest request, RowLockResult[] results, CancellationToken cancellationToken)
    {
        long bytes = 0;
        for (int i = 0; i < results.Length && bytes < AnswerBytesMax; i++)
        {
            if (results[i].IsBlocked)
                continue;
            (ShardResponse? refusal, RowLockResult newest) =
                await ReadAsync(shape, request, request.Items[i], cancellationToken).ConfigureAwait(false);
            if (refusal is null)
                (results[i], bytes) = (newest, bytes + (newest.Value?.Length ?? 0));
        }
    }

    private ValueTask<(ShardResponse? Refusal, RowLockResult Result)> ReadAsync(
        ShardShape shape, RowLockRequest request, RowLockItem item, CancellationToken cancellationToken) =>
        reads.DeferAsync((Service: this, Shape: shape, Request: request, Item: item),
            static call => (call.Service.Read(call.Shape, call.Request, call.Item, out RowLockResult result), result), cancellationToken);

    /// <summary>Reads the keys that were granted, and releases the locks that are not to be kept.</summary>
    /// <remarks>
    /// A write registers before it looks for locks, and the lock is granted before this looks for registered writes, so one of the two sees
    /// the other. Later writes land above <see cref="RowLockRequest.Start"/> (R06).
    /// </remarks>
    private async ValueTask<ShardResponse?> ReadAllAsync(
        LeaderState leader, RowLockTable table, RowLockRequest request, RowLockResult[] results, CancellationToken cancellationToken)
    {
        Timestamp at = Timestamp.Later(request.Start, Timestamps.LastKnown);
        if (!await WaitForWritesAsync(leader, request, results, blocked: null, at).WaitAsync(cancellationToken).ConfigureAwait(false))
            return NotLeader();
        List<byte[]>? emptyIndexes = results.Length < RunKeysMin ? null : FindEmptyIndexes(table.Shape, request);
        List<RowLockItem>? unwanted = null;
        long bytes = 0;
        for (int i = 0; i < results.Length && bytes < AnswerBytesMax; i++)
        {
            RowLockItem item = request.Items[i];
            (bool isBlocked, RowLockOutcome outcome) = (results[i].IsBlocked, results[i].Outcome);
            if (!isBlocked && item.Keep == RowLockKeep.IfAbsent && emptyIndexes is not null && IndexOfHead(emptyIndexes, item.Key) >= 0)
            {
                results[i] = new RowLockResult(RowLockOutcome.Absent);
                continue;
            }

            if (!isBlocked && FindUnchanged(leader, request, item) is { } unchanged)
            {
                results[i] = unchanged;
                continue;
            }

            // What a blocked KEY SHARE does next depends on the newest version (R45).
            bool needsVersion = request.Step == RowLockStep.Try && item.Level.Mode == RowLockMode.KeyShare;

            // A statement without a snapshot has not read the row yet, so a blocked key is still read below. If the key has no committed
            // value, the statement must not wait for the transaction that is inserting it.
            bool isRecheck = isBlocked && request.Snapshot != Timestamp.Max && !needsVersion, reportsNewer = false;
            if (isBlocked && (item.Keep != RowLockKeep.IfPresent || (isRecheck && !LooksAgain(table, request, item, out reportsNewer))))
            {
                results[i] = new RowLockResult(RowLockOutcome.Blocked, Written: request.Snapshot);
                continue;
            }

            if (isBlocked && !await WaitForWritesAsync(leader, request, results, i, at).WaitAsync(cancellationToken).ConfigureAwait(false))
                return NotLeader();
            RowLockOutcome? blocked = null;
            if (!isBlocked && staged.Check(table, request, item, out blocked) is { } failure)
                return failure;
            if (blocked is { } byStaged)
            {
                results[i--] = new RowLockResult(byStaged);     // the key is looked at again, as a blocked one
                continue;
            }

            (ShardResponse? refusal, results[i]) = await ReadAsync(table.Shape, request, item, cancellationToken).ConfigureAwait(false);
            if (refusal is not null)
                return refusal;
            bytes += results[i].Value?.Length ?? 0;
            if (isRecheck && results[i] is { IsPresent: true, Written: var written } row)
                results[i] = new RowLockResult(outcome, reportsNewer && written > request.Snapshot ? row.Value : null, request.Snapshot);
            else if (isBlocked && results[i].IsPresent)
                results[i] = new RowLockResult(outcome, results[i].Value, results[i].Written);
            else if (!item.IsKeptFor(results[i].IsPresent))
                (unwanted ??= []).Add(item);
        }

        if (unwanted is not null)
            table.Lower(request, unwanted);
        return null;
    }

    /// <summary>Answers for a row that the sender has read at its snapshot, if it is known to be the same without a read.</summary>
    /// <remarks>The bound stands for the row's timestamp. It is at or below the transaction's start, which makes no difference between
    /// them. A prewrite or a staged write raises the bound before its lock goes, so the locks are looked at first.</remarks>
    private RowLockResult? FindUnchanged(LeaderState leader, RowLockRequest request, RowLockItem item) =>
        request.KnowsValues && request.Snapshot != Timestamp.Max && item.Keep == RowLockKeep.IfPresent
        && reads.HasOnlyVersions(item.Key, request.Transaction) && leader.Recent.Bound(KeyComparer.Hash(item.Key)) is var bound
        && bound <= Timestamp.Earlier(request.Snapshot, request.Start) ? new RowLockResult(RowLockOutcome.Present, Written: bound) : null;

    /// <summary>Records a read of all granted keys, or of one that is blocked, and waits for the writes registered on them.</summary>
    /// <returns>False if the leadership is lost.</returns>
    private Task<bool> WaitForWritesAsync(LeaderState leader, RowLockRequest request, RowLockResult[] results, int? blocked, Timestamp at)
    {
        ReadWaiter? waiter = null;
        bool isRun = blocked is null && results.Length >= RunKeysMin;
        KeyRange? bounds = isRun && !leader.IsIdle ? BoundsOf(request.Items) : null;
        lock (Core.Gate)
        {
            if (leader.IsLost)
                return Task.FromResult(false);
            if (isRun)
                leader.HighestRead = Timestamp.Later(leader.HighestRead, at);
            bool isClear = isRun && (leader.IsIdle || (bounds is { } range && !leader.IsRegisteredLocked(range)));
            for (int i = blocked ?? 0; i <= (blocked ?? results.Length - 1) && !isClear; i++)
            {
                if (blocked is null && results[i].IsBlocked)
                    continue;
                if (!isRun)
                    leader.KeyReadTimestampCache.Raise(request.Items[i].Key, at);
                waiter = leader.WaitForKeyLocked(request.Items[i].Key, waiter);
            }
        }

        return waiter?.Task ?? Task.FromResult(true);
    }

    private static KeyRange BoundsOf(IReadOnlyList<RowLockItem> items)
    {
        (byte[] lowest, byte[] highest) = (items[0].Key, items[0].Key);
        for (int i = 1; i < items.Count; i++)
        {
            if (items[i].Key is var key && key.AsSpan().SequenceCompareTo(highest) > 0)
                highest = key;
            else if (key.AsSpan().SequenceCompareTo(lowest) < 0)
                lowest = key;
        }

        return KeyRange.Between(lowest, (byte[])[.. highest, 0]);
    }

    /// <summary>Returns the heads of the indexes that have nothing between the lowest and the highest new key of a request.</summary>
    /// <remarks>That is the rule for a serial number or a time. Keys that fall among others are read one by one.</remarks>
    private List<byte[]> FindEmptyIndexes(ShardShape shape, RowLockRequest request)
    {
        List<byte[]> heads = [];
        List<(byte[] Lowest, byte[] Highest, int Count)> runs = [];
        foreach ((byte[] key, _, RowLockKeep keep) in request.Items)
        {
            if (keep != RowLockKeep.IfAbsent)
                continue;
            if (IndexOfHead(heads, key) is >= 0 and int at)
            {
                ref (byte[] Lowest, byte[] Highest, int Count) run = ref CollectionsMarshal.AsSpan(runs)[at];
                run.Count++;
                if (key.AsSpan().SequenceCompareTo(run.Highest) > 0)
                    run.Highest = key;
                else if (key.AsSpan().SequenceCompareTo(run.Lowest) < 0)
                    run.Lowest = key;
            }
            else if (IndexBuckets.HeadOf(key) is { IsEmpty: false } head)
            {
                heads.Add(head.ToArray());
                runs.Add((key, key, 1));
            }
        }

        return [.. heads.Where((_, i) => 2 * runs[i].Count >= RunKeysMin
            && reads.IsEmpty(shape, KeyRange.Between(runs[i].Lowest, (byte[])[.. runs[i].Highest, 0]), request.Transaction))];
    }

    private static int IndexOfHead(List<byte[]> heads, ReadOnlySpan<byte> key)
    {
        int at = heads.Count - 1;
        while (at >= 0 && !key.StartsWith(heads[at]))
            at--;
        return at;
    }

    /// <summary>Decides whether a blocked request reads its row, to find out that it need not wait for the present holder (R45).</summary>
    /// <remarks>
    /// A deletes row 1. B inserts a row 1 and waits, and C updates row 1 and waits behind B. When A commits, B gets the key. The row that C
    /// wanted is gone, so C does not wait for B. A request that has only just arrived does not look, because most waits are short.
    /// </remarks>
    private static bool LooksAgain(RowLockTable table, RowLockRequest request, RowLockItem item, out bool reportsNewer)
    {
        reportsNewer = false;
        if (request.Step == RowLockStep.Try)
            return item.ReportsNewer;
        bool isQueued = table.IsQueued(request.Transaction, out bool hasMetLaterHolder);
        reportsNewer = item.ReportsNewer && hasMetLaterHolder;
        return isQueued;
    }

    private ShardResponse? Read(ShardShape shape, RowLockRequest request, RowLockItem item, out RowLockResult result)
    {
        result = default;
        ShardResponse newest = reads.ReadChecked(shape, item.Key, Timestamp.Max, request.Decided, out _);
        if (newest.Status != ShardStatus.Ok)
            return newest;
        bool isNewer = newest.Timestamp > request.Snapshot;
        result = new RowLockResult(newest.Value is null ? RowLockOutcome.Absent : RowLockOutcome.Present,
            request.KnowsValues && !isNewer ? null : newest.Value, newest.Timestamp);
        if (!isNewer || item.Keep != RowLockKeep.IfPresent)
            return null;

        // The row that the snapshot saw ceased to exist at the first tombstone or row trace after the snapshot (R61).
        byte[] traceKey = RowTrace.KeyOf(item.Key);
        ShardResponse newestTrace = reads.ReadChecked(shape, traceKey, Timestamp.Max, request.Decided, out _);
        if (FindFirst(shape, request, item.Key, newest, isPresent: false, out ShardResponse? tombstone) is { } refusal)
            return refusal;
        if (FindFirst(shape, request, traceKey, newestTrace, isPresent: true, out ShardResponse? trace) is { } refused)
            return refused;
        if (trace is not null && !(tombstone?.Timestamp < trace.Timestamp))
            result = result with { EndedAt = trace.Timestamp, MovedTo = trace.Value is [_, ..] moved ? moved : null };
        else if (tombstone is not null)
            result = result with { EndedAt = tombstone.Timestamp };
        return null;
    }

    /// <summary>
    /// Walks a key's versions back to the snapshot, and finds the oldest later one that is a value or a tombstone, as requested.
    /// </summary>
    private ShardResponse? FindFirst(
        ShardShape shape, RowLockRequest request, byte[] key, ShardResponse version, bool isPresent, out ShardResponse? first)
    {
        first = null;
        for (int count = 0; version.Status == ShardStatus.Ok && version.Timestamp > request.Snapshot && count < VersionsWalkedMax; count++)
        {
            if (version.Value is not null == isPresent)
                first = version;
            version = reads.ReadChecked(shape, key, new Timestamp(version.Timestamp.Value - 1), request.Decided, out _);
        }

        return version.Status is ShardStatus.Ok or ShardStatus.HistoryGone ? null : version;
    }
}
