using ShardForge.Consensus;
using ShardForge.Consensus.Entries;

namespace ShardForge.Node.Repair;

/// <summary>Keeps an open replica from compacting its log while a copy is made, unless the log becomes too long.</summary>
internal sealed class LogPin : IDisposable
{
    private readonly string _name = $"copy-{Guid.NewGuid():N}";
    private readonly RaftGroup? _group;

    public LogPin(IRaftGroup? group)
    {
        _group = group as RaftGroup;
        _group?.Retention.Pins.Set(_name, _group.Log.Stored.CompactedIndex, LogPinKind.Local);
    }

    public void Dispose() => _group?.Retention.Pins.End(_name);
}
