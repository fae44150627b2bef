using System.Buffers.Binary;
using System.Diagnostics.CodeAnalysis;

namespace ShardForge;

/// <summary>The key namespaces of a cluster: the user's and the library's own. The numbers are stored and must never change.</summary>
internal enum KeyNamespace : byte
{
    User = 0,

    /// <summary>Rows of tables and their indexes.</summary>
    Tables = 1,

    /// <summary>The library's own records, such as a restore in progress or the lease of an archive's writer.</summary>
    System = 2,
}

/// <summary>
/// Builds and parses keys in the library's own namespaces. Above the storage engine they are ordinary byte strings, so requests, locks and
/// transactions treat them like user keys.
/// </summary>
/// <remarks><code>
/// key | 99 41 31 BC 1E 1A 33 | namespace 1 | bytes | slot 2, big-endian |
/// </code>
/// The seven bytes were chosen at random and must never change; no UTF-8 text begins with the first of them. A user's key that begins with
/// them is refused. An engine does not store them: <c>MvccKey</c> gives each namespace its own prefix.
/// <para>Such a key contains its slot, so routing needs neither the partition rule nor a hash. The slot must not affect the order, so no
/// key's bytes may be a prefix of another's.</para>
/// <para>A range belongs to the namespace in which it starts, and never extends beyond it
/// (<see cref="KeyRange.ContainsOfNamespace"/>).</para>
/// </remarks>
internal static class NamespaceKey
{
    /// <summary>The length of the header: the reserved prefix and the namespace.</summary>
    public const int HeadBytes = ReservedBytes + 1;

    /// <summary>The length of the slot at the end of the key.</summary>
    public const int SlotBytes = sizeof(ushort);

    private const int ReservedBytes = 7;

    /// <summary>The range of the user's key space that is reserved for the library's namespaces.</summary>
    public static KeyRange Reserved { get; } = KeyRange.Prefix(ReservedHead.ToArray());

    private static ReadOnlySpan<byte> ReservedHead => [0x99, 0x41, 0x31, 0xBC, 0x1E, 0x1A, 0x33];

    /// <summary>Builds a key in one of the library's namespaces.</summary>
    /// <param name="space">Any namespace except the user's.</param>
    /// <param name="bytes">The key within the namespace, which must not be a prefix of another key.</param>
    /// <param name="slot">The hash slot that stores the key.</param>
    public static byte[] Create(KeyNamespace space, ReadOnlySpan<byte> bytes, Slot slot)
    {
        byte[] key = new byte[HeadBytes + bytes.Length + SlotBytes];
        WriteHead(key, space);
        bytes.CopyTo(key.AsSpan(HeadBytes));
        BinaryPrimitives.WriteUInt16BigEndian(key.AsSpan(HeadBytes + bytes.Length), slot.Value);
        return key;
    }

    /// <summary>The range of keys whose bytes start with a prefix. An empty prefix gives the whole namespace.</summary>
    public static KeyRange Prefix(KeyNamespace space, ReadOnlySpan<byte> prefix) => KeyRange.Prefix(Bound(space, prefix));

    /// <summary>The range between two bounds in a namespace. The bounds do not include a slot.</summary>
    public static KeyRange Between(KeyNamespace space, ReadOnlySpan<byte> startInclusive, ReadOnlySpan<byte> endExclusive) =>
        KeyRange.Between(Bound(space, startInclusive), Bound(space, endExclusive));

    /// <summary>The namespace of a key, or of a range that starts with it.</summary>
    public static KeyNamespace NamespaceOf(ReadOnlySpan<byte> key) =>
        key.Length >= HeadBytes && key.StartsWith(ReservedHead) ? (KeyNamespace)key[ReservedBytes] : KeyNamespace.User;

    /// <summary>Whether a key or range bound starts with the reserved prefix, which users may not use.</summary>
    public static bool IsReserved(ReadOnlySpan<byte> key) => key.StartsWith(ReservedHead);

    /// <summary>Rejects a reserved key or bound at the public API.</summary>
    /// <exception cref="ArgumentException">The key is reserved.</exception>
    public static void RefuseReserved(ReadOnlySpan<byte> key)
    {
        if (IsReserved(key))
            ThrowReserved(key);
    }

    /// <summary>The slot stored at the end of a key in one of the library's namespaces.</summary>
    public static Slot SlotOf(ReadOnlySpan<byte> key) => new(BinaryPrimitives.ReadUInt16BigEndian(key[^SlotBytes..]));

    /// <summary>The key without its header and slot, as it was passed to <see cref="Create"/>.</summary>
    public static ReadOnlySpan<byte> BytesOf(ReadOnlySpan<byte> key) => key[HeadBytes..^SlotBytes];

    /// <summary>Writes the header that all keys of a namespace share.</summary>
    public static void WriteHead(Span<byte> target, KeyNamespace space)
    {
        ReservedHead.CopyTo(target);
        target[ReservedBytes] = (byte)space;
    }

    [DoesNotReturn]
    private static void ThrowReserved(ReadOnlySpan<byte> key) => throw new ArgumentException(
        $"The key or bound {ByteOrder.Show(key)} begins with {Convert.ToHexString(ReservedHead)}. "
        + "Such keys are reserved for rows of tables. Nothing was read or written.",
        nameof(key));

    private static byte[] Bound(KeyNamespace space, ReadOnlySpan<byte> bytes)
    {
        byte[] bound = new byte[HeadBytes + bytes.Length];
        WriteHead(bound, space);
        bytes.CopyTo(bound.AsSpan(HeadBytes));
        return bound;
    }
}
