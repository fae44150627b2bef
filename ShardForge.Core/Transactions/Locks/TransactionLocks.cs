using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Transactions.Commits;

namespace ShardForge.Transactions.Locks;

/// <summary>
/// The client side of one transaction's pessimistic locks: takes them at the keys' leaders, renews them and releases them (R20).
/// </summary>
/// <remarks>
/// <code>
/// ask the key's leader ─┬─ granted: the newest value, and a timestamp at which that value is current
///                       └─ queued: report the wait to the deadlock detector ─┬─ no deadlock ─► ask again, keeping the queue position
///                                                                            └─ youngest in a cycle ─► leave the queue and fail
/// </code>
/// <para>The locks exist in the leaders' memory (<see cref="PessimisticLockTable"/>), which a new leader rebuilds from this record (R60).
/// The commit also validates every key that was read under a lock.</para>
/// <para>One thread takes locks, and another sends the heartbeats.</para>
/// </remarks>
internal sealed class TransactionLocks(TransactionContext context, OperationId id, Timestamp age, TimeSpan life)
{
    private static readonly TimeSpan s_tellLimit = TimeSpan.FromMilliseconds(200);

    private readonly long _created = context.TimeProvider.GetTimestamp();
    private readonly Lock _gate = new();
    private readonly Dictionary<byte[], HeldKey> _held = new(KeyComparer.Instance);
    private KeyReadTimestamps? _checkedFrom;       // the timestamp from which each locked key is validated
    private bool _isOpen;
    private volatile ShardResponse? _met;
    private long _recoveriesAtFirst;
    private Task _withdrawn = Task.CompletedTask;

    /// <summary>The transaction that holds the locks, or null for a batch.</summary>
    public ClientTransaction? Owner { get; init; }

    /// <summary>A locked key's value, and the timestamp at which it was read.</summary>
    internal readonly record struct HeldKey(byte[]? Value, Timestamp At);

    /// <summary>Whether no lock is held. Only the transaction's thread may read this.</summary>
    public bool IsEmpty => _held.Count == 0;

    /// <summary>The held locks. Only the transaction's thread may read them.</summary>
    public IReadOnlyDictionary<byte[], HeldKey> Held => _held;

    /// <summary>The transaction whose lock this one waits for. Other threads read it, for the wait-for graph of SQL.</summary>
    public OperationId? WaitsFor => _met?.Lock?.Transaction;

    public bool TryGet(byte[] key, out HeldKey held) => _held.TryGetValue(key, out held);

    /// <summary>Records the timestamp from which the commit validates a key. The first timestamp recorded for a key stays.</summary>
    private void CheckFrom(ReadOnlyMemory<byte> key, Timestamp readAt) => (_checkedFrom ??= new()).Add(key, readAt);

    /// <summary>Returns <see cref="CommitSpec.LockedAt"/> for the writes. Call this once, at the commit.</summary>
    /// <param name="writes">All writes of the transaction, in key order.</param>
    /// <param name="unwritten">The locked keys that are not written, grouped by read timestamp, or null if there are none.</param>
    public Timestamp[] MomentsOf(WriteRun writes, out ILookup<Timestamp, ReadOnlyMemory<byte>>? unwritten)
    {
        unwritten = null;
        return _checkedFrom?.Take(writes, out unwritten) ?? [];
    }

    /// <summary>Takes a lock synchronously, if this node leads the key's shard and the lock is free.</summary>
    /// <returns>The key, or null. After null the caller must call <see cref="TakeAsync"/>, since this attempt may have joined the
    /// queue.</returns>
    public HeldKey? TryTakeNow(byte[] key, Timestamp start, bool mayMove)
    {
        long recoveries = BeginRequest();
        return _held.Count < context.Limits.TransactionLocksMax && _withdrawn.IsCompleted
            && context.Local?.TryLock(RequestOf(key, start, mayMove)) is { } response
            ? TryAdd(key, response, recoveries) : null;
    }

    // The transaction is known to the node before a leader can grant it a lock, so that a roll call finds it (R102).
    private long BeginRequest()
    {
        long recoveries = context.RowLocks.Recoveries;
        if (!_isOpen)
            (_recoveriesAtFirst, _isOpen, context.OpenLocks[id]) = (recoveries, true, this);
        return recoveries;
    }

    private PessimisticLockRequest RequestOf(byte[] key, Timestamp start, bool mayMove) =>
        new() { Transaction = id, Age = age, Key = key, Start = start, MayMove = mayMove };

    /// <summary>Takes a lock, queueing behind earlier requests.</summary>
    /// <param name="key">The key, which the caller must not change afterwards.</param>
    /// <param name="start">The snapshot timestamp.</param>
    /// <param name="mayMove">Whether the snapshot may move up to a newer version. If not, a newer version is a conflict.</param>
    /// <param name="deadline">The deadline of the wait.</param>
    /// <exception cref="DeadlockException">This transaction is the youngest in a deadlock.</exception>
    /// <exception cref="TransactionConflictException">The key has a version above the snapshot, or the wait timed out.</exception>
    public async ValueTask<HeldKey> TakeAsync(byte[] key, Timestamp start, bool mayMove, Deadline deadline)
    {
        if (_held.Count >= context.Limits.TransactionLocksMax)
            throw new LimitExceededException(nameof(Limits.TransactionLocksMax), context.Limits.TransactionLocksMax, _held.Count + 1);
        PessimisticLockRequest request = RequestOf(key, start, mayMove);
        ShardResponse? met = null;
        bool isHeld = false;
        try
        {
            // An earlier attempt's withdrawal must not arrive after this grant.
            await _withdrawn.ConfigureAwait(false);
            while (true)
            {
                long recoveries = BeginRequest();
                ShardResponse response = await context.Router.ReadAsync(request, static (request, map) => map.Find(request.Key.Span),
                    deadline).ConfigureAwait(false);
                switch (response.Status)
                {
                    case ShardStatus.Ok when TryAdd(key, response, recoveries) is { } held:
                        isHeld = true;
                        return held;
                    case ShardStatus.Ok:
                        // A new leader has collected this node's locks meanwhile, and the report lacked this grant (R60).
                        break;
                    case ShardStatus.Conflict:
                        throw new TransactionConflictException(
                            $"The lock of key {ByteOrder.Show(key)} would show what the transaction's snapshot does not: "
                            + $"{response.Message} The lock was not taken.")
                        { Key = key };
                    case ShardStatus.Overloaded:
                        throw new OverloadedException(response.Message!) { Reason = response.OverloadReason };
                    case ShardStatus.PessimisticallyLocked when response.Lock!.Transaction == id:
                        // This transaction released the key a moment ago, and the leader took this request for an older, delayed one. Ask
                        // again.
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

            // Leave the queue, unless the transaction held the key before.
            if (!isHeld && !_held.ContainsKey(key))
                context.Background.Track(_withdrawn = ReleaseAsync([key]));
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
            $"The lock of key {ByteOrder.Show(key)} could not be taken within {deadline.Limit.TotalSeconds:0.###} s: {met.Message} Nothing "
            + "was written.", error);

    /// <summary>Releases all locks.</summary>
    /// <param name="committed">The committed writes, whose shards have already released the locks as part of the commit. Empty if nothing
    /// was committed or the outcome is unknown.</param>
    public void Release(WriteRun committed)
    {
        if (!_isOpen)
            return;
        _isOpen = false;
        context.OpenLocks.TryRemove(id, out _);
        // A new leader may have restored the locks after the commit had released them.
        if (context.RowLocks.Recoveries != _recoveriesAtFirst)
            committed = [];

        // The commit removed each written key from _checkedFrom. If none is left, every lock was released by the commit.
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
    /// Tells each shard that holds locks of this transaction that their owner is alive (R19). Nothing is sent if the transaction has just
    /// begun or has timed out.
    /// </summary>
    /// <param name="young">The age below which a transaction needs no heartbeat.</param>
    public void SendHeartbeats(TimeSpan young)
    {
        TimeSpan old = context.TimeProvider.GetElapsedTime(_created);
        if (old < young)
            return;
        if (Owner?.IsAbandoned ?? old > life)
        {
            context.OpenLocks.TryRemove(id, out _);
            return;
        }

        foreach ((_, List<ReadOnlyMemory<byte>> keys) in ByShard())
            context.Background.Track(SendAsync(TransactionRequestKind.Heartbeat, [keys[0]]));
    }

    /// <summary>Reports the locks within some slots, for a leader that is rebuilding its lock table. Any thread may call this.</summary>
    public void Report(SlotRange slots, List<ReportedKeyLock> target)
    {
        lock (_gate)
        {
            foreach ((byte[] key, HeldKey held) in _held)
            {
                if (Owner?.Lease.HasEnded != true && slots.Contains(context.Router.Maps.Current!.PartitionRule.SlotOf(key)))
                    target.Add(new ReportedKeyLock(id, age, key));
            }
        }
    }

    private HeldKey? TryAdd(byte[] key, ShardResponse read, long recoveries)
    {
        HeldKey held = new(read.Value, read.Timestamp);
        lock (_gate)
        {
            if (context.RowLocks.Recoveries != recoveries
                && context.RowLocks.WasCollected(context.Router.Maps.Current!.PartitionRule.SlotOf(key), recoveries))
            {
                return null;
            }

            _held[key] = held;
        }

        CheckFrom(key, held.At);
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

    // Reports the wait to the first shard's leader, which detects deadlocks for the whole cluster. If that leader is unreachable, the wait
    // continues until its deadline.
    private async ValueTask TellAsync(OperationId holder, byte[] key, Deadline deadline)
    {
        try
        {
            using Deadline telling = context.StartCall(s_tellLimit < deadline.Remaining ? s_tellLimit : deadline.Remaining, deadline.Token);
            ShardResponse response = await context.Router.ReadAsync(NewWait(holder, key, isOver: false), static (_, map) => map.Shards[0],
                telling).ConfigureAwait(false);
            if (response.Status == ShardStatus.Deadlock)
                throw new DeadlockException(
                    $"Deadlock: {response.Message}. Transaction {id} is the youngest and was aborted. Nothing was written.");
        }
        catch (Exception error) when (error is OperationCanceledException or ShardUnavailableException)
        {
            // The wait is reported again soon. If the caller cancelled, the next lock request throws.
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
            // The detector forgets a wait that is not reported again.
        }
    }

    private WaitRequest NewWait(OperationId holder, byte[] key, bool isOver) =>
        new() { Waiter = id, Age = age, Holder = holder, Key = key, IsOver = isOver };

    private Task ReleaseAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys) => SendAsync(TransactionRequestKind.Release, keys);

    private async Task SendAsync(TransactionRequestKind question, IReadOnlyList<ReadOnlyMemory<byte>> keys)
    {
        // Let the caller continue first.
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
            // A lock expires when its owner's heartbeats stop.
        }
    }
}
