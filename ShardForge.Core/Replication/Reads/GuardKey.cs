using System.Buffers.Binary;

namespace ShardForge.Replication.Reads;

/// <summary>Recognizes the keys with which the two sides of a foreign key keep each other from committing (R51).</summary>
/// <remarks><code>
/// guard key    | table | -index | referenced columns | slot |
/// child mark   | table | -index | referenced columns | id of the child's transaction 16 | the same slot |
/// </code></remarks>
internal static class GuardKey
{
    // An integer starts with this byte plus its length, or with the byte below minus its length if it is negative.
    private const byte Zero = 0x80;

    /// <summary>Whether a key, or the start of a range, is among the guard keys and child marks of a table.</summary>
    public static bool Is(ReadOnlySpan<byte> key)
    {
        if (NamespaceKey.NamespaceOf(key) != KeyNamespace.Tables || key.Length == NamespaceKey.HeadBytes)
            return false;
        byte head = key[NamespaceKey.HeadBytes];
        int index = NamespaceKey.HeadBytes + 1 + (head < Zero ? Zero - 1 - head : head - Zero);
        return index < key.Length && key[index] < Zero;
    }

    public static byte[] MarkOf(byte[] guard, OperationId transaction)
    {
        Span<byte> id = stackalloc byte[16];
        BinaryPrimitives.WriteUInt128BigEndian(id, new UInt128(transaction.High, transaction.Low));
        return NamespaceKey.Create(KeyNamespace.Tables, [.. NamespaceKey.BytesOf(guard), .. id], NamespaceKey.SlotOf(guard));
    }
}
