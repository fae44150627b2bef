using System.Diagnostics.CodeAnalysis;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using ShardForge.Replication.Staging;
using ShardForge.Routing;
using ShardForge.Transactions.Locks;

namespace ShardForge.Transactions.Staging;

/// <summary>
/// The coordinator of a large SQL transaction: moves its write buffer to the shards, and takes those writes to their end.
/// </summary>
/// <remarks><code>
/// buffer is full ─► stage ─► … ─► stage the rest ─► prepare its shards ─► commit the outcome key ─► tell its shards
///                   R84           R84               R87                   R88, an ordinary commit   R89
/// </code>
/// A write's sequence number is the number of the last savepoint before it, followed by the number of the round that staged it. Only the
/// transaction's thread calls this type, except for <see cref="SettleAsync"/>.
/// </remarks>
[SuppressMessage("Design", "CA1001", Justification = "The semaphore's wait handle is never used, so it has nothing to dispose.")]
internal sealed class WriteStaging(TransactionContext context, ClientTransaction transaction, Timestamp age)
{
    private const int RoundBits = 32;

    // With the batch that is added before the next round, a shard's share still fits into one request.
    private const int RoundKeysPerShard = 1_200;

    // A single shard gets several requests in a round, or the statement would wait for it after every batch.
    private const int RoundRequestsMin = 3;

    // Rounds take turns, so that the shards get the records in the order of their numbers.
    private readonly SemaphoreSlim _turn = new(1, 1);

    // For each index, the range of its staged keys.
    private readonly SortedDictionary<byte[], KeyRange> _ranges = new(ByteOrder.Instance);
    private volatile (ulong After, ulong Last)[] _rolledBack = [], _confirmedRollbacks = [];
    private volatile KeyRange[] _sentRanges = [];

    // The round that runs beside the statement. If it fails, its writes are lost, and so every later step fails with its error.
    private volatile Task _running = Task.CompletedTask;
    private long _round;
    private uint _stagingCount;
    private ulong _highestSent;

    // The slots of all keys that were collected. The other two are guarded by the turn: those that were sent, and confirmed (R123).
    private SlotRange? _collected, _sentTo, _begunIn;
    private bool _isBegun, _mayCommit, _hasEnded;
    private volatile StagedReach? _reach;

    /// <summary>The shards that may have a record, or null if all must be told. Any thread may read this after the first round.</summary>
    public StagedReach? Reach => _reach;

    /// <summary>The key that decides the transaction (R88). It does not change after the first round has been collected.</summary>
    public byte[] OutcomeKey => StagingRequests.OutcomeKeyOf(transaction.Id, _reach);

    /// <summary>Whether any shard may have staged writes of the transaction.</summary>
    public bool HasSent => _stagingCount > 0;

    /// <summary>Whether a transaction that has staged before has enough new writes for a request to each shard.</summary>
    /// <remarks>
    /// Larger rounds would save no round trip, and their buffer would outlive garbage collections and outgrow the CPU's caches. A round
    /// also visits all row locks in memory, so it waits longer if those are many.
    /// </remarks>
    public bool IsRoundFull => HasSent && Writes.Journal!.Count >= RoundKeysPerShard * Math.Max(RoundRequestsMin, CountShards())
        && 4 * Writes.StageableBytes >= Rows.MemoryBytes;

    // The writes of a failed round are lost, which is harmless only where an error ends the transaction anyway.
    private bool CanOverlap => _isBegun && (transaction.SkipsRowLocks || Writes.StatementSavepoint == Writes.SavepointCount);

    private TransactionWrites Writes => transaction.Writes;

    private TransactionRowLocks Rows => transaction.Rows;

    /// <summary>Stages all buffered writes of tables, and frees their memory. After an error they are still in the buffer.</summary>
    /// <param name="mayOverlap">Whether the call may return before the shards have answered (R155).</param>
    /// <param name="cancellationToken">Cancels the round.</param>
    /// <exception cref="TransactionConflictException">
    /// One of the keys has changed since it was read, or another transaction holds it.
    /// </exception>
    public async ValueTask StageAsync(bool mayOverlap, CancellationToken cancellationToken)
    {
        await _running.WaitAsync(cancellationToken).ConfigureAwait(false);
        if (Writes.StageableBytes == 0 || Writes.Journal is not { } journal)
            return;

        long recoveries = context.RowLocks.Recoveries;
        List<(byte[] Key, RowLockLevel Level)> replaced = new(Math.Min(journal.KeyCount, Rows.ClaimCount));
        KeysToStage keys = Collect(journal, replaced);
        SlotRange slots = _collected ??= SlotRange.All;
        ExtendReach(slots);
        context.Staging.Open[transaction.Id] = transaction;
        StagedTransaction staged = new() { Id = transaction.Id, Phase = StagedPhase.Open, Ranges = _sentRanges };
        bool overlaps = mayOverlap && CanOverlap;
        if (overlaps)
            _running = SendAsync(StagedPhase.Open, keys, slots, cancellationToken);
        else
            await SendAsync(StagedPhase.Open, keys, slots, cancellationToken).ConfigureAwait(false);

        if (Writes.Recalled.Count > 0)
        {
            replaced = [.. replaced.Concat(Writes.Recalled
                .Where(each => Rows.Find(each.Key).Level.Encoded == each.Value.Level && each.Value.OwnsClaim)
                .Select(static each => (each.Key, Level: RowLockLevel.Decode(each.Value.Level))))
                .DistinctBy(static each => each.Key, KeyComparer.Instance)];
        }

        // A new leader may have restored the locks from the claims (R60). They stay then, so that a rollback releases them.
        if (overlaps || !replaced.Exists(each => context.RowLocks.WasCollected(NamespaceKey.SlotOf(each.Key), recoveries)))
            Rows.Forget(replaced, _running);
        Writes.ReplaceWith(new StagedView(context, this, staged, _highestSent, slots), keys.Writes.Length);
        transaction.ReleaseUnusedMemory();
    }

    /// <summary>Reads back the staged writes of some keys, so that the buffer and the row locks know them until the next round.</summary>
    /// <remarks>A write comes with its key's row trace and origin, which tell where the row was before the transaction (R61).</remarks>
    public async ValueTask RecallAsync(IEnumerable<byte[]> keys, CancellationToken cancellationToken)
    {
        if (await FetchAsync(keys, cancellationToken).ConfigureAwait(false) is { Count: > 0 } found)
        {
            await FetchAsync(found.SelectMany(static key => new[] { RowTrace.KeyOf(key), RowTrace.OriginKeyOf(key) }), cancellationToken)
                .ConfigureAwait(false);
        }
    }

    /// <summary>Rolls back the staged writes that were made after a savepoint. The shards are told in the background.</summary>
    public void RollbackTo(long savepoint)
    {
        ulong after = ((ulong)savepoint << RoundBits) - 1;
        if (_highestSent <= after || (_rolledBack is [.., var last] && last.After <= after && last.Last == _highestSent))
            return;

        _rolledBack = [.. _rolledBack.Where(each => each.After < after), (after, _highestSent)];
        Writes.ForgetRecalled(after);
        Hold(SettleQuietlyAsync());
    }

    /// <summary>Returns when all shards have every round, and know of every rollback to a savepoint. Any thread may call this.</summary>
    public async ValueTask SettleAsync(CancellationToken cancellationToken)
    {
        await _running.WaitAsync(cancellationToken).ConfigureAwait(false);
        if (_rolledBack != _confirmedRollbacks)
            await SendAsync(StagedPhase.Open, KeysToStage.None, slots: null, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Stages the rest of the buffer, prepares the shards, and adds the outcome key to the writes of the commit.</summary>
    public async ValueTask PrepareAsync(CancellationToken cancellationToken)
    {
        await StageAsync(mayOverlap: false, cancellationToken).ConfigureAwait(false);
        await SendAsync(StagedPhase.Prepared, KeysToStage.None, slots: null, cancellationToken).ConfigureAwait(false);

        // The commit validates the key from the current snapshot, but others may have aborted the transaction before that (R90).
        byte[] outcome = OutcomeKey;
        if (transaction.First < transaction.Start)
            await transaction.ValidateUpToStartAsync([outcome], [], transaction.First, cancellationToken).ConfigureAwait(false);
        Writes.Put(outcome, StagingRequests.CommittedOutcome(_reach), lifeMilliseconds: 0);
        _mayCommit = true;
        if (context.Staging.OnPhase is { } observe)
            await observe(StagedPhase.Prepared).ConfigureAwait(false);
    }

    /// <summary>Tells the shards that the transaction has committed, so that reads need not wait for its writes. Never throws.</summary>
    public async ValueTask CompleteAsync(Timestamp commit)
    {
        _hasEnded = true;
        if (context.Staging.OnPhase is { } observe)
            await observe(StagedPhase.Committed).ConfigureAwait(false);
        if (await context.Staging.TellAsync(transaction.Id, commit, _reach).ConfigureAwait(false))
            context.Background.Track(context.Staging.ForgetAsync(transaction.Id, _reach));
        context.Staging.Open.TryRemove(transaction.Id, out _);
    }

    /// <summary>Removes the staged writes in the background, unless the transaction has committed.</summary>
    public void End()
    {
        if (_hasEnded)
            return;
        _hasEnded = true;
        if (context.Staging.Open.TryRemove(transaction.Id, out _))
            Hold(_mayCommit ? context.Staging.DecideAsync(transaction.Id, _reach) : AbortAsync());
    }

    // The reach has whole shards, because both halves of a split inherit the record.
    private void ExtendReach(SlotRange slots)
    {
        ArraySegment<ShardRoute> shards = context.Router.Maps.Current!.FindAll(slots);
        SlotRange whole = shards[0].Slots.Union(shards[^1].Slots);
        _reach = _reach is { } earlier ? earlier with { Slots = earlier.Slots.Union(whole) }
            : new StagedReach(whole, slots.Place(StagingRequests.HashOf(transaction.Id)));
    }

    private int CountShards() =>
        context.Router.Maps.Current is { } map && _collected is { } slots ? map.IndexOf(slots.Last) - map.IndexOf(slots.First) + 1 : 0;

    // A round that is still running is refused wherever it comes after the abort (R90).
    private async Task AbortAsync()
    {
        await context.Staging.TellAsync(transaction.Id, commit: default, _reach).ConfigureAwait(false);
        await _running.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    // Row locks are released and requested only after this work, so that the staged writes do not outlast the locks in memory.
    private void Hold(Task work)
    {
        context.Background.Track(work);
        Rows.ReleaseAfter(work);
    }

    private async Task SettleQuietlyAsync()
    {
        try
        {
            await SettleAsync(context.Stopping).ConfigureAwait(false);
        }
        catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException or ShardForgeException)
        {
            // The transaction's next read or round tries again.
        }
    }

    private async Task SendAsync(StagedPhase phase, KeysToStage keys, SlotRange? slots, CancellationToken cancellationToken)
    {
        await _turn.WaitAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            (ulong, ulong)[] rolledBack = _rolledBack;
            StagedTransaction record = new()
            {
                Id = transaction.Id,
                Phase = phase,
                Age = age,
                Round = ++_round,
                MayBegin = !Volatile.Read(ref _hasEnded),
                Commit = phase == StagedPhase.Prepared ? context.Timestamps.LastKnown.Next : default,
                Ranges = _sentRanges,
                RolledBack = rolledBack,
                Reach = _reach,
            };
            StagingRound round = new(context, record, transaction.First, () => transaction.StartDeadline(cancellationToken))
            {
                Begun = _begunIn,
                Written = _sentTo = slots ?? _sentTo,
            };

            // A recovery from a lost majority takes a shard of the reach that was not prepared for one that lags.
            if ((phase == StagedPhase.Prepared ? record.Reach?.Slots ?? SlotRange.All : _sentTo) is { } reached)
                await round.RunAsync(reached, keys).ConfigureAwait(false);
            (_isBegun, _begunIn, _confirmedRollbacks) = (true, _sentTo, rolledBack);
        }
        finally
        {
            _turn.Release();
        }
    }

    // Encodes the writes of each key. `replaced` receives the keys whose claims are not needed once the writes are staged.
    private KeysToStage Collect(WriteJournal journal, List<(byte[] Key, RowLockLevel Level)> replaced)
    {
        ILookup<byte[], (int Savepoint, RowLockLevel Before)> upgrades = Rows.FindUpgrades();

        // Without row locks, keys that have no claim were read at the statement's snapshot. The start may have moved past that.
        Timestamp derivedFrom = transaction.SkipsRowLocks ? Rows.Newest : Timestamp.Later(Rows.Newest, transaction.Start);
        (EntryBuffer keys, Timestamp[] moments) = (new(journal.KeyCount, 2 * journal.Bytes), new Timestamp[journal.KeyCount]);
        (int firstSlot, int lastSlot) = (ushort.MaxValue, 0);
        _stagingCount++;

        WriteRun writes = journal.InKeyOrder(first: 0, withEarlier: true);
        for (int first = 0, end; first < writes.Length; first = end)
        {
            ReadOnlySpan<byte> key = writes.KeyAt(first);
            int bytes = 1 + BytesOf(writes.Read(first));
            for (end = first + 1; writes.Length > journal.KeyCount && end < writes.Length && writes.KeyAt(end).SequenceEqual(key); end++)
                bytes += BytesOf(writes.Read(end));
            KeyClaim claim = Rows.Find(key, out byte[]? claimed);
            moments[keys.Count] = claim.Moment.IsZero ? derivedFrom : Timestamp.Later(claim.Moment, transaction.RefreshedTo);
            Span<byte> sent = keys.AddBlank(key, bytes), rest = sent[1..];
            RowLockLevel level = claim.Level;
            for (int at = first; at < end; at++)
            {
                int savepoint = journal.SavepointOf(writes.Places[at]);
                level = upgrades.Count == 0 ? claim.Level : LevelBefore(upgrades[claimed ?? key.ToArray()], savepoint + 1) ?? claim.Level;
                Encode(ref rest, writes.Read(at), savepoint, level);
            }

            // A lock stays in memory if it is stronger than the last write needs, or if a rollback can undo the writes without it.
            bool keepsLock = claimed is not null && (claim.Savepoint < journal.SavepointOf(writes.Places[first]) || claim.Level != level);
            sent[0] = keepsLock ? (byte)1 : (byte)0;
            if (claimed is not null && !keepsLock)
                replaced.Add((claimed, claim.Level));
            int slot = NamespaceKey.SlotOf(key).Value;
            (firstSlot, lastSlot) = (Math.Min(firstSlot, slot), Math.Max(lastSlot, slot));
        }

        if (keys.Count > 0 && new SlotRange((ushort)firstSlot, (ushort)lastSlot) is var slots)
            _collected = _collected?.Union(slots) ?? slots;
        AddRanges(keys.Run);
        return new(keys.Run, moments);

        static int BytesOf(in PackedWrite write) => StagedWrite.BytesOf(write.Value.Length, write.LifeMilliseconds);
    }

    private void Encode(ref Span<byte> target, scoped in PackedWrite write, int savepoint, RowLockLevel level)
    {
        ulong sequence = ((ulong)savepoint << RoundBits) | _stagingCount;
        _highestSent = Math.Max(_highestSent, sequence);

        // A statement that skips row locks (R52) holds its keys from now on, in the strongest mode.
        if (transaction.SkipsRowLocks && level.IsNone)
            level = new RowLockLevel(RowLockMode.Update, Writes: true);
        StagedWrite.Write(ref target, sequence, level.Encoded, write.Value, write.IsDelete, write.LifeMilliseconds);
    }

    private static RowLockLevel? LevelBefore(IEnumerable<(int Savepoint, RowLockLevel Before)> upgrades, int savepoint) =>
        upgrades.Where(each => each.Savepoint >= savepoint).Select(static each => (RowLockLevel?)each.Before).FirstOrDefault();

    private void AddRanges(WriteRun sorted)
    {
        for (int first = 0, last; first < sorted.Length; first = last + 1)
        {
            ReadOnlyMemory<byte> start = sorted.KeyAt(first).ToArray();
            byte[] index = IndexBuckets.HeadOf(start.Span).ToArray();
            for (last = first; last + 1 < sorted.Length && sorted.KeyAt(last + 1).StartsWith(index);)
                last++;

            ReadOnlyMemory<byte> end = (byte[])[.. sorted.KeyAt(last), 0];
            _ranges[index] = !_ranges.TryGetValue(index, out KeyRange known) ? KeyRange.Between(start, end) : KeyRange.Between(
                known.Start.Span.SequenceCompareTo(start.Span) < 0 ? known.Start : start,
                known.End.Span.SequenceCompareTo(end.Span) > 0 ? known.End : end);
        }
        _sentRanges = [.. _ranges.Values];
    }

    // Returns the keys that have a staged write and were not known before.
    private async ValueTask<List<byte[]>> FetchAsync(IEnumerable<byte[]> keys, CancellationToken cancellationToken)
    {
        List<byte[]> asked = [], found = [];
        StagedView? view = Writes.Staged;
        foreach (byte[] key in view is null ? [] : keys.Where(key => view.Covers(key) && !Writes.IsBuffered(key)))
        {
            // A rollback to a savepoint may have undone the claim of an earlier recall.
            if (Writes.Recalled.TryGetValue(key, out RecalledWrite known))
                Rows.Reclaim(key, RowLockLevel.Decode(known.Level));
            else
                asked.Add(key);
        }
        if (asked.Count == 0)
            return found;

        StagedWrite?[] writes = await view!.FindAsync(asked.ConvertAll(static key => (ReadOnlyMemory<byte>)key), cancellationToken)
            .ConfigureAwait(false);
        for (int i = 0; i < writes.Length; i++)
        {
            if (writes[i] is not { } write || Writes.Recalled.ContainsKey(asked[i]))
                continue;
            bool ownsClaim = Rows.Reclaim(asked[i], RowLockLevel.Decode(write.Level));
            Writes.Recall(asked[i],
                new RecalledWrite(write.IsDelete ? null : write.Value.ToArray(), write.Sequence, write.Level, ownsClaim));
            found.Add(asked[i]);
        }
        return found;
    }
}

/// <summary>A staged write that has been read back. <paramref name="OwnsClaim"/> is set if its key had no claim before that.</summary>
internal readonly record struct RecalledWrite(byte[]? Value, ulong Sequence, byte Level, bool OwnsClaim);
