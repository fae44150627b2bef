using ShardForge.Common;

namespace ShardForge.Mvcc;

/// <summary>Encodes a length-prefixed key or value within a lock or decision record: a varint length, then the bytes.</summary>
internal static class SizedBytes
{
    public static int Length(ReadOnlySpan<byte> bytes) => Varint.Length((ulong)bytes.Length) + bytes.Length;

    public static void Write(scoped ref Span<byte> target, scoped ReadOnlySpan<byte> bytes)
    {
        target = target[Varint.Write(target, (uint)bytes.Length)..];
        bytes.CopyTo(target);
        target = target[bytes.Length..];
    }

    /// <exception cref="InvalidDataException">The source ends too early.</exception>
    public static ReadOnlySpan<byte> Take(scoped ref ReadOnlySpan<byte> source)
    {
        if (!Varint.TryRead(source, out uint length, out int lengthBytes) || length > source.Length - lengthBytes)
            throw new InvalidDataException("A lock or decision record is corrupt: it ends inside a key or value.");
        ReadOnlySpan<byte> bytes = source.Slice(lengthBytes, (int)length);
        source = source[(lengthBytes + (int)length)..];
        return bytes;
    }
}
