using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;

namespace ShardForge.Replication.Reads;

/// <summary>
/// A leader's answer to a read barrier (R80): the log up to <paramref name="Index"/>, whose entry has <paramref name="Term"/>, contains
/// every write that the shard will ever have at or below <paramref name="Closed"/>.
/// </summary>
/// <remarks><code>
/// | shard 4 | epoch 8 | term 8 | index 8 | closed 8 | decided |
/// </code>
/// <paramref name="Decided"/> lists transactions whose outcome the leader knows and whose locks are not resolved yet.
/// </remarks>
internal sealed record ReadPromise(
    ShardId Shard, Epoch Epoch, Term Term, LogIndex Index, Timestamp Closed, IReadOnlyList<DecidedTransaction> Decided)
{
    public static ReadPromise Read(ref ShardReader reader) => new(
        new ShardId(reader.Int32()), new Epoch(reader.UInt64()), new Term((long)reader.UInt64()), new LogIndex((long)reader.UInt64()),
        reader.Timestamp(), reader.Decided());

    public void Write(ShardWriter writer)
    {
        writer.Int32(Shard.Value);
        writer.UInt64(Epoch.Value);
        writer.UInt64((ulong)Term.Value);
        writer.UInt64((ulong)Index.Value);
        writer.UInt64(Closed.Value);
        writer.Decided(Decided);
    }
}
