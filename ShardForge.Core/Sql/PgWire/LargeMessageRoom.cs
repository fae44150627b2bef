using System.Diagnostics;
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
/// has in memory is counted in <see cref="WorkSpace.WaitingMessages"/>. If that is full too, its statement is refused (R275).</para>
/// </remarks>
internal sealed class LargeMessageRoom(SqlSession session, MessageReader reader, RunningStatement running)
{
    private const int LargeBytes = 256 * 1024, BytesForEachByte = 6;

    // Parameters that wait are only bytes and values.
    private const int BytesForEachParameterByte = 3;

    // A client keeps its place while it sends this much in each s_patienceMax.
    private const int StepBytes = 64 * 1024;

    private static readonly TimeSpan s_patienceMax = TimeSpan.FromMilliseconds(25);

    private readonly WorkSpace? _space = session.Engine.WorkSpace;

    // Guards the reservations, because any of a statement's parallel calls may meet a lost shard.
    private readonly Lock _gate = new();
    private MemoryAccount.Reservation? _reserved, _aside;
    private bool _isEntering, _observesShards;
    private long _owner, _waitingBytes;
    private TimeSpan _patience;

    // How much of the message had arrived when its client was too slow, or null.
    private int? _stalledAt;

    /// <summary>Whether the message that has begun to arrive is a large statement, or has large parameters.</summary>
    public bool IsNeeded => reader.NextLength >= LargeBytes && (char)reader.NextType is 'Q' or 'P' or 'B';

    private int WeightOfNext => reader.NextType == 'B' ? BytesForEachParameterByte : BytesForEachByte;

    /// <summary>Waits until the node has memory for a large message. For its client, the statement is running meanwhile.</summary>
    /// <returns>False after a cancel request, <c>statement_timeout</c>, or the loss of the client.</returns>
    public ValueTask<bool> TryEnterAsync(CancellationToken cancellationToken)
    {
        // This method is not async, so the handler stays in the connection's execution context.
        if (!_observesShards)
            LostShardWaits.Observe(StepAside);
        _observesShards = true;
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

    /// <summary>Gives the place up, because the batch begins to wait for a lock, a lost shard or its client.</summary>
    public void StepAside()
    {
        lock (_gate)
        {
            if (_reserved is not null && !_isEntering && !TryStepAside(_waitingBytes))
                running.Refuse();
        }
    }

    public void Leave()
    {
        if (!_observesShards)
            return;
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
        await ((Task)receiving).WaitAsync(_patience, CancellationToken.None).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!receiving.IsCompleted && TryStepAside(IsNeeded ? (long)reader.UnreadBytes * WeightOfNext : _waitingBytes) && IsNeeded)
            _stalledAt = reader.UnreadBytes;
        int count = await receiving.ConfigureAwait(false);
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
                return false;
            }

            LeaveQueue();
            return true;
        }
    }

    private void LeaveQueue()
    {
        if (_reserved is null)
            return;
        _reserved.Dispose();
        _reserved = null;
        _space!.MessageQueue.NoteRelease(_owner);
    }
}
