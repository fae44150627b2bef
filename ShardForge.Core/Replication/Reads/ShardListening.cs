namespace ShardForge.Replication.Reads;

/// <summary>An <see cref="IWriteListener"/> at one shard, for one term of its leader and one range of slots.</summary>
/// <remarks>Safe for concurrent use.</remarks>
internal sealed class ShardListening : IDisposable
{
    private readonly ReplicaCore _core;
    private readonly LeaderState _leader;
    private readonly ShardShape _shape;
    private readonly IWriteListener _listener;

    private ShardListening(ReplicaCore core, LeaderState leader, ShardShape shape, IWriteListener listener) =>
        (_core, _leader, _shape, _listener) = (core, leader, shape, listener);

    /// <summary>Whether the listener has heard of every write to the slots that came before this call.</summary>
    public bool IsUnbroken => _core.Fault is null && _core.Group!.HasLease(_leader.Term) && !_leader.IsLost && _core.Shape == _shape;

    /// <returns>Null: the replica does not serve as the leader of that epoch.</returns>
    public static ShardListening? TryBegin(ReplicaCore core, Epoch epoch, IWriteListener listener)
    {
        lock (core.Gate)
        {
            if (core.Leader is not { IsServing: true } leader || core.Shape.Epoch != epoch)
                return null;
            leader.Listeners = [.. leader.Listeners, listener];
            return new(core, leader, core.Shape, listener);
        }
    }

    /// <summary>Tells the listener, once more, of the writes that are under way.</summary>
    public void TellRegistered()
    {
        List<RegisteredWrite> registered;
        lock (_core.Gate)
            registered = _leader.ListRegisteredLocked();
        foreach (RegisteredWrite write in registered)
            write.Tell(_listener);
    }

    public void Dispose()
    {
        lock (_core.Gate)
            _leader.Listeners = Array.FindAll(_leader.Listeners, other => other != _listener);
    }
}
