using System.Collections.Immutable;
using ShardForge.Common;
using ShardForge.Metadata.Formats;

namespace ShardForge.Node.Purge;

/// <summary>The file <c>purge-progress</c>, from which a node goes on after a restart. Without it, the node does its part again.</summary>
/// <remarks><code>
/// content | started at | data key id | count | replica | generation | ... |        a <see cref="MetadataFile"/>
/// </code></remarks>
/// <param name="StartedAt">The purge.</param>
/// <param name="KeyId">The data key that the node has begun for it, or 0 without encryption.</param>
/// <param name="Done">The generations of replicas whose engines and log entries have been replaced.</param>
internal sealed record PurgeProgress(Timestamp StartedAt, ulong KeyId, ImmutableHashSet<(ReplicaId Replica, long Generation)> Done)
{
    private const string Name = "purge-progress";
    private const ulong Magic = 0x5345475255504653;         // "SFPURGES"

    public static PurgeProgress None { get; } = new(Timestamp.Zero, KeyId: 0, []);

    public static PurgeProgress Read(IFileSystem files, string directory)
    {
        try
        {
            if (MetadataFile.TryLoad(files, Path.Combine(directory, Name), Magic) is not { } content)
                return None;
            MetadataReader reader = new(content);
            PurgeProgress read = new(new(reader.Number()), reader.Number(), []);
            for (int left = reader.Count(); left > 0; left--)
                read = read with { Done = read.Done.Add((new(reader.Number()), (long)reader.Number())) };
            return read;
        }
        catch (CorruptionException)
        {
            return None;
        }
    }

    public void Write(IFileSystem files, string directory)
    {
        MetadataWriter content = new MetadataWriter().Number(StartedAt.Value).Number(KeyId).Number(Done.Count);
        foreach ((ReplicaId replica, long generation) in Done.OrderBy(static each => (each.Replica.Value, each.Generation)))
            content.Number(replica.Value).Number(generation);
        MetadataFile.Save(files, Path.Combine(directory, Name), Magic, content.Written);
    }
}
