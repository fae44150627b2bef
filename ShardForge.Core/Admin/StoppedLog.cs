using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata.Formats;
using ShardForge.Replication.Protocol;

namespace ShardForge.Admin;

/// <summary>Opens the write-ahead log of a stopped node without modifying it, and describes its entries.</summary>
internal static class StoppedLog
{
    private const long ReadBytes = 4 * 1024 * 1024;

    /// <summary>
    /// Opens the log. The caller must close it with <see cref="NodeLog.KillAsync"/>, because a clean shutdown would write.
    /// </summary>
    public static NodeLog Open(IFileSystem overlay, StoppedDirectory directory, string nodeId) =>
        NodeLog.Open(overlay, new StoppedDisks(directory).LogPath, OptionsOf(nodeId));

    /// <summary>Passes every command in the log's files to a callback, including commands that are no longer in a Raft log.</summary>
    public static async Task ReadCommandsAsync(
        StoppedDirectory directory, string nodeId, Action<ReplicaId, ReadOnlySpan<byte>> found) =>
        await NodeLog.Open(directory.CreateOverlay(), new StoppedDisks(directory).LogPath, OptionsOf(nodeId) with { CommandFound = found })
            .KillAsync().ConfigureAwait(false);

    /// <summary>Reads the last entries of a shard's Raft log, oldest first.</summary>
    /// <exception cref="InvalidOperationException">The node has no replica of the shard.</exception>
    public static async Task<IReadOnlyList<LogEntryOverview>> ReadLastAsync(
        StoppedDirectory directory, string nodeId, ShardId shard, int count)
    {
        NodeLog log = Open(directory.CreateOverlay(), directory, nodeId);
        try
        {
            IReplicaLog replica = log.Replicas.FirstOrDefault(
                    one => ReplicaDescriptor.Decode(log.GetDescriptor(one.Replica).Span).Shard == shard)
                ?? throw new InvalidOperationException($"Node {nodeId} has no replica of shard {shard.Value}.");
            List<LogEntryOverview> entries = [];
            LogIndex next = new(Math.Max(replica.CompactedIndex.Value, replica.LastIndex.Value - count) + 1);
            while (next <= replica.LastIndex)
            {
                using ReplicaLogLease lease = replica.Read(next, replica.LastIndex, ReadBytes);
                foreach (ReplicaLogEntry entry in lease.Entries.Span)
                {
                    entries.Add(Describe(next, entry, shard));
                    next = next.Next;
                }
            }

            return entries;
        }
        finally
        {
            await log.KillAsync().ConfigureAwait(false);
        }
    }

    private static NodeLogOptions OptionsOf(string nodeId) => new() { NodeName = nodeId, MustExist = true, PreparesInBackground = false };

    private static LogEntryOverview Describe(LogIndex index, ReplicaLogEntry entry, ShardId shard)
    {
        LogEntryOverview overview = new()
        {
            Index = index.Value,
            Term = entry.Term.Value,
            Bytes = entry.Payload.Length,
            Content = entry.Kind switch
            {
                RaftEntryKind.NoOp => "a leader begins",
                RaftEntryKind.Configuration => "members",
                _ => "metadata",
            },
        };
        if (entry.Kind != RaftEntryKind.Command || shard == ShardId.Metadata)
            return overview;
        try
        {
            ShardEntryReader reader = new(entry.Payload.Span);
            List<string> commands = [];
            while (reader.MoveNext())
                commands.Add(NameOf(reader.Kind));
            string content = commands.Count == 0 ? "nothing but the time" : string.Join(", ", commands.Distinct());
            return overview with { Content = content, ClosedAt = reader.Closed.IsZero ? null : reader.Closed.Time };
        }
        catch (Exception error) when (error is ConfigurationException or InvalidDataException)
        {
            // A corrupt entry is shown instead of failing the listing, since it may be what the operator is looking for.
            return overview with { Content = error.Message };
        }
    }

    private static string NameOf(ShardCommandKind kind) => kind switch
    {
        ShardCommandKind.Writes => "writes",
        ShardCommandKind.WritesWithLocks => "writes and locks",
        ShardCommandKind.Split => "split",
        _ => "limit of history",
    };
}
