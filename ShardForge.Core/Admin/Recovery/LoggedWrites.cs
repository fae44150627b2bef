using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;

namespace ShardForge.Admin.Recovery;

/// <summary>The recent writes in the survivors' log files, including entries that were compacted but whose segment still exists.</summary>
/// <remarks>
/// A version does not say whether its transaction also wrote other shards. Only the log does: such a write begins as a lock, which names
/// the transaction's primary key.
/// </remarks>
internal sealed class LoggedWrites(Timestamp after)
{
    private readonly Dictionary<OperationId, byte[]?> _primaries = [];
    private readonly Dictionary<Survivor, Timestamp> _newest = [];

    /// <summary>Reads the logs. Single-shard writes up to <paramref name="after"/> are not kept.</summary>
    public static async Task<LoggedWrites> ReadAsync(IEnumerable<Survivor> nodes, Timestamp after)
    {
        LoggedWrites writes = new(after);
        foreach (Survivor node in after == Timestamp.Max ? [] : nodes)
        {
            HashSet<ReplicaId> replicas = [.. node.Replicas.Select(static each => each.Replica.Replica)];
            Timestamp newest = default;
            await StoppedLog.ReadCommandsAsync(node.Directory, node.NodeId, (replica, entry) =>
            {
                if (replicas.Contains(replica))
                    newest = Timestamp.Later(newest, writes.Add(entry));
            }).ConfigureAwait(false);
            writes._newest[node] = newest;
        }

        return writes;
    }

    /// <summary>Returns the newest timestamp in a node's log.</summary>
    public Timestamp NewestOn(Survivor node) => _newest.GetValueOrDefault(node);

    /// <summary>Looks up a transaction. <paramref name="primary"/> is null if it was written by a single entry.</summary>
    public bool TryFind(OperationId id, out byte[]? primary) => _primaries.TryGetValue(id, out primary);

    // Returns the newest timestamp in the entry.
    private Timestamp Add(ReadOnlySpan<byte> entry)
    {
        ShardEntryReader commands = new(entry);
        Timestamp newest = commands.Closed;
        while (commands.MoveNext())
        {
            if (commands.Kind is not (ShardCommandKind.Writes or ShardCommandKind.WritesWithLocks))
                continue;
            StorageBatchReader batch = new(commands.Payload);
            while (batch.MoveNext())
            {
                KeySpace space = batch.Kind == StorageOperationKind.Put ? MvccKey.SpaceOf(batch.Key) : KeySpace.None;
                if (space == KeySpace.Lock)
                {
                    LockView held = LockView.Read(batch.Value);
                    newest = Timestamp.Later(newest, held.MinimumCommit);
                    if (_primaries.GetValueOrDefault(held.Transaction) is null)
                        _primaries[held.Transaction] = held.Primary.ToArray();
                }
                else if (space == KeySpace.Version)
                {
                    Timestamp commit = MvccKey.ReadSuffix(batch.Key[^MvccKey.SuffixBytes..]);
                    newest = Timestamp.Later(newest, commit);
                    if (commands.Kind == ShardCommandKind.Writes && commit > after)
                        _primaries.TryAdd(VersionHeader.Read(batch.Value, out _).Operation, null);
                }
            }
        }

        return newest;
    }
}
