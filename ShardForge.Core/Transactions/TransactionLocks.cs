using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Routing;

namespace ShardForge.Transactions;

/// <summary>
/// The pessimistic locks of one transaction, at its client: takes them at the leaders of their keys, keeps them alive, gives them back
/// (R20).
/// </summary>
/// <remarks><code>
/// ask the key's leader ── held: its newest value, and a timestamp at which it holds
///                      ── queued behind another: tell who waits for whom ── no deadlock ─► ask again, the place is kept
///                                                                       └─ the youngest of a circle ─► leave the queue
/// </code>
/// They are in the leaders' memory alone (<see cref="PessimisticLockTable"/>). What was read under one is checked again at the commit, so
/// one that got lost costs a conflict at most.
/// <para>Threads: one taker; heartbeats come from another.</para></remarks>
internal sealed class TransactionLocks(TransactionContext context, OperationId id, Timestamp age, TimeSpan life)
{
    private static readonly TimeSpan s_tellLimit = TimeSpan.FromMilliseconds(200);

    private readonly long _created = context.TimeProvider.GetTimestamp();
    private readonly Lock _gate = new();
    private readonly Dictionary<byte[], HeldKey> _held = new(KeyComparer.Instance);
    private KeyMoments? _checkedFrom;       // held keys, and those read in the place of a lock
    private bool _isOpen;
    private volatile ShardResponse? _met;

    /// <summary>A key that is locked: what it held, and when.</summary>
    internal readonly record struct HeldKey(byte[]? Value, Timestamp At, bool IsShared);

    /// <summary>None is held. Of the taker's thread.</summary>
    public bool IsEmpty => _held.Count == 0;

    /// <summary>Of the taker's thread.</summary>
    public IReadOnlyDictionary<byte[], HeldKey> Held => _held;

    /// <summary>The transaction whose lock this one waits for. Other threads read it, for the wait-for graph of SQL.</summary>
    public OperationId? WaitsFor => _met?.Lock?.Transaction;

    public bool TryGet(byte[] key, out HeldKey held) => _held.TryGetValue(key, out held);

    /// <summary>Notes from when on a key is checked at the commit. The first moment counts.</summary>
    private void CheckFrom(ReadOnlyMemory<byte> key, Timestamp readAt) => (_checkedFrom ??= new()).Add(key, readAt);

    /// <summary>Once, at the commit: <see cref="CommitSpec.LockedAt"/> of the writes.</summary>
    /// <param name="writes">All of the transaction, in the order of their keys.</param>
    /// <param name="unwritten">The other keys, by the moments at which they were read; null: there are none.</param>
    public Timestamp[] MomentsOf(KeyWrite[] writes, out ILookup<Timestamp, ReadOnlyMemory<byte>>? unwritten)
    {
        unwritten = null;
        return _checkedFrom?.Take(writes, out unwritten) ?? [];
    }

    /// <summary>Takes a lock that this node keeps and that nobody has.</summary>
    /// <returns>Null: <see cref="TakeAsync"/> has to follow, which also gives up the place that this may have taken in a queue.</returns>
    public HeldKey? TryTakeNow(byte[] key, Timestamp start, bool mayMove) =>
        _held.Count < context.Limits.TransactionLocksMax
        && context.Local?.TryLock(RequestOf(key, start, mayMove, isShared: false)) is { } response
            ? Add(key, response, isShared: false) : null;

    private PessimisticLockRequest RequestOf(byte[] key, Timestamp start, bool mayMove, bool isShared) =>
        new() { Transaction = id, Age = age, Key = key, Start = start, MayMove = mayMove, IsShared = isShared };

    /// <summary>Takes a lock, behind who came before.</summary>
    /// <param name="key">Owned by the locks from now on.</param>
    /// <param name="start">The snapshot.</param>
    /// <param name="mayMove">The snapshot may move to a newer version; else one is a conflict.</param>
    /// <param name="waits">Whether it waits for another transaction.</param>
    /// <param name="isShared">Others may hold it in the same way.</param>
    /// <param name="deadline">Bound.</param>
    /// <returns>Null: it does not wait, and another transaction has the key, or is before this one in its queue.</returns>
    /// <exception cref="DeadlockException">This one is the youngest of transactions that wait in a circle.</exception>
    /// <exception cref="TransactionConflictException">A version above the snapshot; or others held the key for all of the time.</exception>
    public async ValueTask<HeldKey?> TakeAsync(byte[] key, Timestamp start, bool mayMove, bool waits, bool isShared, Deadline deadline)
    {
        if (_held.Count >= context.Limits.TransactionLocksMax)
            throw new LimitExceededException(nameof(Limits.TransactionLocksMax), context.Limits.TransactionLocksMax, _held.Count + 1);
        PessimisticLockRequest request = RequestOf(key, start, mayMove, isShared);
        ShardResponse? met = null;
        bool isHeld = false;
        try
        {
            while (true)
            {
                ShardResponse response = await context.Router.ReadAsync(request, static (request, map) => map.Find(request.Key.Span),
                    deadline).ConfigureAwait(false);
                switch (response.Status)
                {
                    case ShardStatus.Ok:
                        isHeld = true;
                        return Add(key, response, isShared);
                    case ShardStatus.Conflict:
                        throw new TransactionConflictException(
                            $"The lock of key {ByteOrder.Show(key)} would show what the transaction's snapshot does not: "
                            + $"{response.Message} The lock was not taken.");
                    case ShardStatus.Overloaded:
                        throw new OverloadedException(response.Message!) { Reason = response.OverloadReason };
                    case ShardStatus.PessimisticallyLocked when response.Lock!.Transaction == id:
                        // It gave the key back a moment ago, and this question was taken for one from before that: the next one is not.
                        break;
                    case ShardStatus.PessimisticallyLocked when !waits:
                        if (!context.Ended.Contains(response.Lock!.Transaction))
                            return null;
                        deadline.Token.ThrowIfCancellationRequested();
                        break;
                    default:
                        _met = met = response;
                        if (deadline.Token.IsCancellationRequested)
                            throw Ended(key, met, deadline);
                        await TellAsync(response.Lock!.Transaction, key, deadline).ConfigureAwait(false);
                        break;
                }
            }
        }
        catch (ShardUnavailableException error) when (met is not null)
        {
            throw NotToBeHad(key, met, deadline, error);
        }
        finally
        {
            _met = null;
            if (met is not null)
                context.Background.Track(EndWaitAsync(met.Lock!.Transaction, key));

            // A release would take the shared lock along. A position that nobody asks for again ends by itself.
            if (!isHeld && !_held.ContainsKey(key))
                context.Background.Track(ReleaseAsync([key]));
        }
    }

    private static TransactionConflictException Ended(byte[] key, ShardResponse met, Deadline deadline)
    {
        OperationCanceledException ended = new("The wait for a lock was ended.");
        deadline.ThrowUnlessOutOfTime(ended);
        return NotToBeHad(key, met, deadline, ended);
    }

    private static TransactionConflictException NotToBeHad(byte[] key, ShardResponse met, Deadline deadline, Exception error) =>
        new(
            $"The lock of key {ByteOrder.Show(key)} was not to be had within {deadline.Limit.TotalSeconds:0.###} s: {met.Message} Nothing "
            + "was written.", error);

    /// <summary>Gives back what is held.</summary>
    /// <param name="committed">
    /// What the transaction wrote: the shards in which it did are told of its end, and its locks there end with that. Empty: nothing, or
    /// that is not known.</param>
    public void Release(KeyWrite[] committed)
    {
        if (!_isOpen)
            return;
        _isOpen = false;
        context.Ended.Add(id);
        context.OpenLocks.TryRemove(id, out _);
        // Each key that is written is one fewer to check, so none is left where all locked keys were written.
        if (committed.Length > 0 && _checkedFrom is { Count: 0 })
            return;
        Dictionary<ShardId, List<ReadOnlyMemory<byte>>> left = ByShard();
        ShardMap map = context.Router.Maps.Current!;
        foreach (KeyWrite write in committed)
            left.Remove(map.Find(write.Key.Span).Shard);
        foreach ((_, List<ReadOnlyMemory<byte>> keys) in left)
            context.Background.Track(ReleaseAsync(keys));
    }

    /// <summary>
    /// Tells every shard in which there are locks that their owner is alive (R19), unless they are so young that it was heard of not long
    /// ago, or the transaction's time is over.
    /// </summary>
    /// <param name="young">What counts as young.</param>
    public void SendHeartbeats(TimeSpan young)
    {
        TimeSpan old = context.TimeProvider.GetElapsedTime(_created);
        if (old < young)
            return;
        if (old > life)
        {
            context.OpenLocks.TryRemove(id, out _);
            return;
        }

        foreach ((_, List<ReadOnlyMemory<byte>> keys) in ByShard())
            context.Background.Track(SendAsync(TransactionQuestion.Heartbeat, [keys[0]]));
    }

    private HeldKey Add(byte[] key, ShardResponse read, bool isShared) => Add(key, new HeldKey(read.Value, read.Timestamp, isShared));

    private HeldKey Add(byte[] key, HeldKey held)
    {
        lock (_gate)
            _held[key] = held;
        CheckFrom(key, held.At);
        if (!_isOpen)
            context.OpenLocks[id] = this;
        _isOpen = true;
        return held;
    }

    private Dictionary<ShardId, List<ReadOnlyMemory<byte>>> ByShard()
    {
        Dictionary<ShardId, List<ReadOnlyMemory<byte>>> byShard = [];
        ShardMap map = context.Router.Maps.Current!;
        lock (_gate)
        {
            foreach (byte[] key in _held.Keys)
            {
                ShardId shard = map.Find(key).Shard;
                if (!byShard.TryGetValue(shard, out List<ReadOnlyMemory<byte>>? keys))
                    byShard.Add(shard, keys = []);
                keys.Add(key);
            }
        }

        return byShard;
    }

    // One shard's leader looks for deadlocks over all of them: that of the first one. Without it the wait goes on, within its time.
    private async ValueTask TellAsync(OperationId holder, byte[] key, Deadline deadline)
    {
        try
        {
            using Deadline telling = context.StartCall(s_tellLimit < deadline.Remaining ? s_tellLimit : deadline.Remaining, deadline.Token);
            ShardResponse response = await context.Router.ReadAsync(NewWait(holder, key, isOver: false), static (_, map) => map.Shards[0],
                telling).ConfigureAwait(false);
            if (response.Status == ShardStatus.Deadlock)
                throw new DeadlockException(
                    $"Deadlock: {response.Message}. This one, {id}, is the youngest and gives up. Nothing was written.");
        }
        catch (Exception error) when (error is OperationCanceledException or ShardUnavailableException)
        {
            // It is told again soon; whoever cancelled ends the next question.
        }
    }

    private async Task EndWaitAsync(OperationId holder, byte[] key)
    {
        await Task.Yield();
        try
        {
            using Deadline deadline = context.StartCall(s_tellLimit, CancellationToken.None);
            await context.Router.ReadAsync(NewWait(holder, key, isOver: true), static (_, map) => map.Shards[0], deadline)
                .ConfigureAwait(false);
        }
        catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException or ShardForgeException)
        {
            // What is not told again is forgotten.
        }
    }

    private WaitRequest NewWait(OperationId holder, byte[] key, bool isOver) =>
        new() { Waiter = id, Age = age, Holder = holder, Key = key, IsOver = isOver };

    private Task ReleaseAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys) => SendAsync(TransactionQuestion.Release, keys);

    private async Task SendAsync(TransactionQuestion question, IReadOnlyList<ReadOnlyMemory<byte>> keys)
    {
        // Its caller goes on first.
        await Task.Yield();
        TransactionRequest request = new() { Question = question, Transaction = id, Keys = keys };
        try
        {
            using Deadline deadline = context.StartBackground();
            await context.Router.ReadAsync(request, static (request, map) => map.Find(request.Keys[0].Span), deadline)
                .ConfigureAwait(false);
        }
        catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException or ShardForgeException)
        {
            // A lock whose owner is silent ends by itself.
        }
    }
}
