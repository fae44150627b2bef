using System.Buffers;
using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;

namespace ShardForge.Tests.Replication;

/// <summary>Writes and reads the sent form of staged writes.</summary>
internal static class SentWrites
{
    public static void Append(ArrayBufferWriter<byte> target, ulong sequence, byte level, byte[]? value, long lifeMilliseconds)
    {
        int bytes = StagedWrite.BytesOf(value?.Length ?? 0, lifeMilliseconds);
        Span<byte> room = target.GetSpan(bytes);
        StagedWrite.Write(ref room, sequence, level, value, isDelete: value is null, lifeMilliseconds);
        target.Advance(bytes);
    }

    /// <summary>Returns the writes of a key in a request that stages them.</summary>
    public static List<StagedWrite> Of(KeyWrite staged)
    {
        List<StagedWrite> writes = [];
        for (ReadOnlySpan<byte> rest = staged.Value!.Value.Span[1..]; !rest.IsEmpty;)
        {
            byte[] stored = StagedWrite.Take(ref rest, out ulong sequence).ToArray();
            writes.Add(new(sequence, stored));
        }

        return writes;
    }
}
