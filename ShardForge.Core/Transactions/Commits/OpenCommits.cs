using System.Collections.Concurrent;

namespace ShardForge.Transactions.Commits;

/// <summary>
/// The commits of this node that currently hold prewrite locks. The node sends heartbeats to their primaries, so that nobody takes them for
/// abandoned and rolls them back (R19). Thread-safe.
/// </summary>
internal sealed class OpenCommits
{
    private readonly ConcurrentDictionary<OperationId, (byte[] Primary, long Since)> _open = new();

    public void Add(OperationId id, byte[] primary, long now) => _open[id] = (primary, now);

    public void Remove(OperationId id) => _open.TryRemove(id, out _);

    /// <summary>Returns the commits that began at or before a time on the node's monotonic clock.</summary>
    public List<(OperationId Id, byte[] Primary)> Since(long moment)
    {
        List<(OperationId, byte[])> old = [];
        foreach ((OperationId id, (byte[] primary, long since)) in _open)
        {
            if (since <= moment)
                old.Add((id, primary));
        }

        return old;
    }
}
