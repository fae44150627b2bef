using ShardForge.Consensus;

namespace ShardForge.Node.Repair;

/// <summary>Keeps an open replica from compacting its log while a copy is made, unless the log becomes too long.</summary>
internal sealed class LogPin : IDisposable
{
    private readonly string _name = $"copy-{Guid.NewGuid():N}";
    private readonly RaftGroup? _group;

    public LogPin(IRaftGroup? group)
    {
        _group = group as RaftGroup;
        _group?.Retention.SetPin(_name, _group.Log.Stored.CompactedIndex, yields: true);
    }

    public void Dispose() => _group?.Retention.EndPin(_name);
}
