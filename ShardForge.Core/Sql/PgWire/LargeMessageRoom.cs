using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using ShardForge.Common;
using ShardForge.Routing;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.Session;

namespace ShardForge.Sql.PgWire;

/// <summary>Leaves a client's large statement in the socket until the node has memory for it, and holds that to the batch's end.</summary>
/// <remarks>
/// An INSERT with 6 MB of values takes about six times as much, as bytes, as text, as a tree and as a plan.
/// <para>A message that waits for a lock, a lost shard or its client steps aside: it gives its place to the next in the queue, and what it
/// has in memory is counted in <see cref="WorkSpace.WaitingMessages"/>. If that is full too, its statement is refused (R275). A client
/// that has stalled takes no refusal, and its bytes stay in memory, so it loses its connection once others wait for its place.</para>
/// </remarks>
[SuppressMessage("Design", "CA1001", Justification = "Leave disposes of all, after each batch and at the end of the session.")]
internal sealed class LargeMessageRoom(SqlSession session, MessageReader reader, ClientConnection connection)
{
    private const int LargeBytes = 256 * 1024, BytesForEachByte = 6;

    // Parameters that wait are only bytes and values.
    private const int BytesForEachParameterByte = 3;

    // A client keeps its place while it sends this much in each s_patienceMax.
    private const int StepBytes = 64 * 1024;

    private const string StallMessage = "terminating connection because it has stalled with a large statement, and the node has no "
        + "memory in which that could wait (8 x Limits.AllStatementsBytesMax)";

    private static readonly TimeSpan s_patienceMax = TimeSpan.FromMilliseconds(25), s_stallMax = TimeSpan.FromSeconds(1);

    private readonly WorkSpace? _space = session.Engine.WorkSpace;

    // Guards the reservations, because any of a statement's parallel calls may meet a lost shard.
    private readonly Lock _gate = new();
    private MemoryAccount.Reservation? _reserved, _aside;
    private LostShardWaits? _observing;
    private bool _isEntering;
    private long _owner, _waitingBytes;
    private TimeSpan _patience;

    // How much of the message had arrived when its client was too slow, or null.
    private int? _stalledAt;

    // Runs while the batch keeps its place only because it could not step aside.
    private ITimer? _overstay;
    private long _receivedBytes;

    // The last read or write that had to wait for the client.
    private volatile Task? _transfer;

    /// <summary>Whether the message that has begun to arrive is a large statement, or has large parameters.</summary>
    public bool IsNeeded => reader.NextLength >= LargeBytes && (char)reader.NextType is 'Q' or 'P' or 'B';

    private int WeightOfNext => reader.NextType == 'B' ? BytesForEachParameterByte : BytesForEachByte;

    /// <summary>Waits until the node has memory for a large message. For its client, the statement is running meanwhile.</summary>
    /// <returns>False after a cancel request, <c>statement_timeout</c>, or the loss of the client.</returns>
    public ValueTask<bool> TryEnterAsync(CancellationToken cancellationToken)
    {
        // This method is not async, so the handler stays in the connection's execution context.
        _observing ??= LostShardWaits.Observe(StepAside);
        return EnterAsync(cancellationToken);
    }

    private async ValueTask<bool> EnterAsync(CancellationToken cancellationToken)
    {
        lock (_gate)
            _isEntering = true;
        try
        {
            return await WaitForRoomAsync(cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            lock (_gate)
                _isEntering = false;
        }
    }

    private async ValueTask<bool> WaitForRoomAsync(CancellationToken cancellationToken)
    {
        long bytes = Math.Min(reader.NextLength * BytesForEachByte, _space?.BytesMax ?? 0);
        if (_space is null || bytes <= _reserved?.Bytes || reader.UnreadBytes - _stalledAt is >= 0 and < StepBytes)
            return true;
        (_stalledAt, _patience) = (null, s_patienceMax);
        _waitingBytes = Math.Max(_waitingBytes, reader.NextLength * WeightOfNext);
        if (_reserved is null)
            (_reserved, _owner) = (_space.Messages.Reserve(), _space.MessageQueue.NextOwner());
        bool holdsLocks = session.Transaction.Store is not null || session.Locks.HoldsAny;
        if (_space.MessageQueue.Request(_owner, _reserved, bytes, holdsLocks) is not { } waiter)
            return true;
        RunningStatement running = connection.Running;
        using CancellationTokenSource either =
            CancellationTokenSource.CreateLinkedTokenSource(running.Begin(session.Settings.View.StatementTimeout), cancellationToken);
        session.Client!.BeginQuery("");
        session.Activity.IsQueued = true;
        try
        {
            await _space.MessageQueue.WaitAsync(waiter, static () => { }, either.Token).ConfigureAwait(false);
            return true;
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            return false;
        }
        finally
        {
            session.Activity.IsQueued = false;
            running.End();
        }
    }

    /// <summary>Awaits the client's next bytes, and steps aside if they come too slowly.</summary>
    public ValueTask<int> During(ValueTask<int> receiving) =>
        _reserved is null || receiving.IsCompleted ? receiving : WatchAsync(receiving.AsTask());

    /// <summary>Gives the place up, because a write has to wait for the client.</summary>
    public void OnStalled(Task sending)
    {
        _transfer = sending;
        StepAside();
    }

    /// <summary>Gives the place up, because the batch begins to wait for a lock, a lost shard or its client.</summary>
    public void StepAside()
    {
        lock (_gate)
        {
            if (_reserved is not null && !_isEntering && !TryStepAside(_waitingBytes))
                connection.Running.Refuse();
        }
    }

    public void Leave()
    {
        if (_observing is null)
            return;
        _observing.Dispose();
        _observing = null;
        lock (_gate)
        {
            _aside?.Dispose();
            (_aside, _waitingBytes, _stalledAt) = (null, 0, null);
            LeaveQueue();
        }
    }

    private async ValueTask<int> WatchAsync(Task<int> receiving)
    {
        long begun = Stopwatch.GetTimestamp();
        _transfer = receiving;
        await ((Task)receiving).WaitAsync(_patience, CancellationToken.None).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!receiving.IsCompleted && TryStepAside(IsNeeded ? (long)reader.UnreadBytes * WeightOfNext : _waitingBytes) && IsNeeded)
            _stalledAt = reader.UnreadBytes;
        int count = await receiving.ConfigureAwait(false);
        Interlocked.Add(ref _receivedBytes, count);
        TimeSpan left = _patience - Stopwatch.GetElapsedTime(begun) + (s_patienceMax * count / StepBytes);
        _patience = TimeSpan.FromTicks(Math.Clamp(left.Ticks, 0, s_patienceMax.Ticks));
        return count;
    }

    private bool TryStepAside(long bytes)
    {
        lock (_gate)
        {
            if (_reserved is null)
                return false;
            _aside ??= _space!.WaitingMessages.Reserve();
            long before = _aside.Bytes;

            // A message that is larger than the whole account may wait alone.
            if (!_aside.Resize(Math.Max(before, Math.Min(bytes, _space!.WaitingMessages.BytesMax))))
            {
                _aside.Resize(before);
                if (_overstay is null)
                    WatchOverstay(_reserved);
                return false;
            }

            LeaveQueue();
            return true;
        }
    }

    private void WatchOverstay(MemoryAccount.Reservation place)
    {
        long received = Interlocked.Read(ref _receivedBytes);
        _overstay?.Dispose();
        _overstay = LastResort.NewTimer(session.Engine.Client.Context.TimeProvider, () => OnOverstay(place, received), s_stallMax);
    }

    private void OnOverstay(MemoryAccount.Reservation place, long receivedBefore)
    {
        lock (_gate)
        {
            if (_reserved != place)
                return;
            bool hasStalled = _transfer is { IsCompleted: false } && Interlocked.Read(ref _receivedBytes) - receivedBefore < StepBytes;
            if (hasStalled && _space!.MessageQueue.HasWaiters)
                connection.Abort(StallMessage);
            else
                WatchOverstay(place);
        }
    }

    private void LeaveQueue()
    {
        if (_reserved is null)
            return;
        _overstay?.Dispose();
        _overstay = null;
        _reserved.Dispose();
        _reserved = null;
        _space!.MessageQueue.NoteRelease(_owner);
    }
}
