using ShardForge.Common;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.PgWire.Messages;

namespace ShardForge.Sql.PgWire;

/// <summary>Leaves a client's large statement in the socket until the node has memory for it, and holds that to the batch's end.</summary>
/// <remarks>An INSERT with 6 MB of values takes about six times as much, as bytes, as text, as a tree and as a plan.</remarks>
internal sealed class LargeMessageRoom(WorkSpace? space)
{
    private const int LargeBytes = 256 * 1024, BytesForEachByte = 6;

    private MemoryAccount.Reservation? _reserved;
    private long _owner;

    /// <summary>Waits if the message that has begun to arrive is a large statement, or has large parameters.</summary>
    public ValueTask EnterAsync(MessageReader reader, bool holdsLocks, CancellationToken cancellationToken)
    {
        if (reader.NextLength < LargeBytes || space is null || (char)reader.NextType is not ('Q' or 'P' or 'B'))
            return default;
        long bytes = Math.Min(reader.NextLength * BytesForEachByte, space.BytesMax);
        if (bytes <= _reserved?.Bytes)
            return default;
        if (_reserved is null)
            (_reserved, _owner) = (space.Messages.Reserve(), space.MessageQueue.NextOwner());
        return space.MessageQueue.Request(_owner, _reserved, bytes, holdsLocks) is { } waiter
            ? space.MessageQueue.WaitAsync(waiter, static () => { }, cancellationToken) : default;
    }

    public void Leave()
    {
        if (_reserved is null)
            return;
        _reserved.Dispose();
        _reserved = null;
        space!.MessageQueue.NoteRelease(_owner);
    }
}
