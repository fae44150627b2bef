using ShardForge.Common;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.Session;

namespace ShardForge.Sql.PgWire;

/// <summary>Leaves a client's large statement in the socket until the node has memory for it, and holds that to the batch's end.</summary>
/// <remarks>An INSERT with 6 MB of values takes about six times as much, as bytes, as text, as a tree and as a plan.</remarks>
internal sealed class LargeMessageRoom(SqlSession session, RunningStatement running)
{
    private const int LargeBytes = 256 * 1024, BytesForEachByte = 6;

    private readonly WorkSpace? _space = session.Engine.WorkSpace;
    private MemoryAccount.Reservation? _reserved;
    private long _owner;

    /// <summary>Whether the message that has begun to arrive is a large statement, or has large parameters.</summary>
    public static bool IsNeeded(MessageReader reader) => reader.NextLength >= LargeBytes && (char)reader.NextType is 'Q' or 'P' or 'B';

    /// <summary>Waits until the node has memory for a large message. For its client, the statement is running meanwhile.</summary>
    /// <returns>False after a cancel request, <c>statement_timeout</c>, or the loss of the client.</returns>
    public async ValueTask<bool> TryEnterAsync(long length, CancellationToken cancellationToken)
    {
        long bytes = Math.Min(length * BytesForEachByte, _space?.BytesMax ?? 0);
        if (_space is null || bytes <= _reserved?.Bytes)
            return true;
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

    public void Leave()
    {
        if (_reserved is null)
            return;
        _reserved.Dispose();
        _reserved = null;
        _space!.MessageQueue.NoteRelease(_owner);
    }
}
