using System.Buffers.Binary;

namespace ShardForge.Mvcc;

/// <summary>Engine keys of user keys, versions, locks and operations. They compare as plain bytes.</summary>
/// <remarks><code>
/// version   | 40 | escaped user key | 00 01 | inverted timestamp 8 |             ordered by key, then newest first
/// lock      | 20 | escaped user key | 00 01 | zeros 8 |
/// operation | 30 | escaped user key | 00 01 | kind 1 | operation id 16 |
/// local     | 10 | number 1 | zeros 8 |
/// the first three of another name space than the user's:
///           | 80 | name space 1 | 40, 20 or 30 | escaped key | 00 01 | ...
///
/// escaped            00 becomes 00 FF, every other byte stays; the terminator 00 01 is below both, so a key that is the beginning
///                    of another comes first. Of a <see cref="NamespaceKey"/> it begins behind the head, which reading gives back
/// inverted timestamp bitwise complement, big-endian
/// </code>
/// Every key ends in <see cref="SuffixBytes"/> bytes that filters and prefix bounds leave out; only those of a version mean something.
/// Versions of the format: 1 (this one); a newer one takes another key space.</remarks>
internal static class MvccKey
{
    /// <summary>
    /// Length of the version suffix: <see cref="Storage.StorageEngineContext.VersionSuffixBytes"/> of a replica's engine.
    /// </summary>
    public const int SuffixBytes = 8;

    private const int SpaceBytes = 1, NamespacedSpaceBytes = 3, TerminatorBytes = 2, KindBytes = 1;
    private const byte Escape = 0x00, EscapedZero = 0xFF, Terminator = 0x01;

    /// <summary>Longest encoding of a user key's version or lock; that of a name space is shorter by some bytes.</summary>
    public static int BytesMax(int userKeyBytes) => SpaceBytes + (2 * userKeyBytes) + TerminatorBytes + SuffixBytes;

    /// <summary>Longest encoding of an operation's key.</summary>
    public static int OperationBytesMax(int userKeyBytes) =>
        SpaceBytes + (2 * userKeyBytes) + TerminatorBytes + KindBytes + OperationId.Bytes;

    /// <summary>Writes the key of a version.</summary>
    /// <returns>Bytes written.</returns>
    public static int WriteVersion(Span<byte> target, ReadOnlySpan<byte> userKey, Timestamp timestamp)
    {
        int length = WritePrefix(target, KeySpace.Version, userKey);
        WriteSuffix(target[length..], timestamp);
        return length + SuffixBytes;
    }

    /// <summary>Writes the key of a lock.</summary>
    /// <returns>Bytes written.</returns>
    public static int WriteLock(Span<byte> target, ReadOnlySpan<byte> userKey)
    {
        int length = WritePrefix(target, KeySpace.Lock, userKey);
        target.Slice(length, SuffixBytes).Clear();
        return length + SuffixBytes;
    }

    /// <summary>Writes the key of an operation's mark, record or result.</summary>
    /// <returns>Bytes written.</returns>
    public static int WriteOperation(Span<byte> target, ReadOnlySpan<byte> userKey, OperationRecordKind kind, OperationId id)
    {
        int length = WritePrefix(target, KeySpace.Operation, userKey);
        target[length] = (byte)kind;
        BinaryPrimitives.WriteUInt64BigEndian(target[(length + 1)..], id.High);
        BinaryPrimitives.WriteUInt64BigEndian(target[(length + 9)..], id.Low);
        return length + KindBytes + OperationId.Bytes;
    }

    /// <summary>The key of something that is the replica's own.</summary>
    public static byte[] Local(byte number)
    {
        byte[] key = new byte[SpaceBytes + 1 + SuffixBytes];
        key[0] = (byte)KeySpace.ReplicaLocal;
        key[1] = number;
        return key;
    }

    /// <summary>Writes space, escaped key and terminator: what all versions of a key begin with.</summary>
    /// <returns>Bytes written.</returns>
    public static int WritePrefix(Span<byte> target, KeySpace space, ReadOnlySpan<byte> userKey)
    {
        int length = WriteSpace(target, space, ref userKey);
        length += WriteEscaped(target[length..], userKey);
        target[length] = Escape;
        target[length + 1] = Terminator;
        return length + TerminatorBytes;
    }

    /// <summary>Writes the suffix by which versions of one key are ordered newest first.</summary>
    public static void WriteSuffix(Span<byte> target, Timestamp timestamp) =>
        BinaryPrimitives.WriteUInt64BigEndian(target, ~timestamp.Value);

    /// <summary>Reads what <see cref="WriteSuffix"/> wrote.</summary>
    public static Timestamp ReadSuffix(ReadOnlySpan<byte> suffix) => new(~BinaryPrimitives.ReadUInt64BigEndian(suffix));

    /// <summary>
    /// The first engine key behind all versions of a user key: its terminator is below every byte that a longer key goes on with.
    /// </summary>
    /// <param name="prefix">What <see cref="WritePrefix"/> wrote.</param>
    public static byte[] Behind(ReadOnlySpan<byte> prefix)
    {
        Invariant.Check(prefix[^1] == Terminator);
        byte[] behind = prefix.ToArray();
        behind[^1]++;
        return behind;
    }

    /// <summary>Which space an engine key is of, in whatever name space; <see cref="KeySpace.None"/>: of none.</summary>
    public static KeySpace SpaceOf(ReadOnlySpan<byte> engineKey) =>
        engineKey.IsEmpty ? KeySpace.None
        : engineKey[0] != (byte)KeySpace.Namespace ? (KeySpace)engineKey[0]
        : engineKey.Length < NamespacedSpaceBytes ? KeySpace.None : (KeySpace)engineKey[NamespacedSpaceBytes - 1];

    /// <summary>All engine keys of the same space and name space as a given one. For all name spaces: <see cref="SpaceCursor"/>.</summary>
    public static KeyRange SpaceAround(ReadOnlySpan<byte> engineKey) =>
        KeyRange.Prefix(engineKey[..(engineKey[0] == (byte)KeySpace.Namespace ? NamespacedSpaceBytes : SpaceBytes)].ToArray());

    /// <summary>
    /// The versions of every key in a range: each bound is the prefix of its key, which lies before the key's own versions. The range
    /// belongs to the name space in which it starts, and ends with it at the latest.
    /// </summary>
    public static KeyRange VersionRange(KeyRange keys)
    {
        byte[] start = Bound(keys.Start.Span);
        if (keys.IsEmpty)
            return KeyRange.Between(start, start);
        KeyNamespace its = NamespaceKey.NamespaceOf(keys.Start.Span);
        if (keys.HasEnd && NamespaceKey.NamespaceOf(keys.End.Span) == its)
            return KeyRange.Between(start, Bound(keys.End.Span));

        // A user's range that ends among reserved keys: none of the user's lies there.
        bool endsAtReserved = keys.HasEnd && its == KeyNamespace.User;
        return KeyRange.Between(start, endsAtReserved ? Bound(NamespaceKey.Reserved.Start.Span) : SpaceAround(start).End);
    }

    /// <summary>
    /// Everything in a space under the user keys that start with <paramref name="userPrefix"/> (R24): the escaped prefix without a
    /// terminator, up to its byte successor.
    /// </summary>
    public static KeyRange PrefixRange(KeySpace space, ReadOnlySpan<byte> userPrefix)
    {
        byte[] start = new byte[SpaceBytes + (2 * userPrefix.Length)];
        int length = WriteSpace(start, space, ref userPrefix);
        length += WriteEscaped(start.AsSpan(length), userPrefix);
        // The space byte is below FF, so there is always a successor.
        return KeyRange.Prefix(start.AsMemory(0, length));
    }

    /// <summary>Takes a version's engine key apart.</summary>
    /// <param name="key">An engine key of the space of versions.</param>
    /// <param name="userKey">Gets the user key; at least as long as <paramref name="key"/>.</param>
    /// <param name="userKeyBytes">Bytes written.</param>
    /// <param name="timestamp">The version's timestamp.</param>
    /// <returns>False: not the key of a version.</returns>
    public static bool TryReadVersion(ReadOnlySpan<byte> key, Span<byte> userKey, out int userKeyBytes, out Timestamp timestamp)
    {
        timestamp = default;
        if (!TryReadUserKey(key, KeySpace.Version, userKey, out userKeyBytes, out int prefixBytes)
            || key.Length != prefixBytes + SuffixBytes)
            return false;
        timestamp = ReadSuffix(key[prefixBytes..]);
        return true;
    }

    /// <summary>Reads the user key at the beginning of an engine key.</summary>
    /// <param name="key">The engine key.</param>
    /// <param name="space">The space it must be of.</param>
    /// <param name="userKey">Gets the user key; at least as long as <paramref name="key"/>.</param>
    /// <param name="userKeyBytes">Bytes written.</param>
    /// <param name="prefixBytes">Where the prefix ends: behind the terminator.</param>
    /// <returns>False: another space, or no well-formed key.</returns>
    public static bool TryReadUserKey(ReadOnlySpan<byte> key, KeySpace space, Span<byte> userKey, out int userKeyBytes, out int prefixBytes)
    {
        userKeyBytes = 0;
        prefixBytes = 0;
        if (SpaceOf(key) != space)
            return false;
        ReadOnlySpan<byte> rest = key[SpaceBytes..];
        if (key[0] == (byte)KeySpace.Namespace)
        {
            // The head is longer than what is stored for it, but not by more than what follows a well-formed key.
            if (key.Length < NamespacedSpaceBytes + TerminatorBytes + SuffixBytes)
                return false;
            NamespaceKey.WriteHead(userKey, (KeyNamespace)key[SpaceBytes]);
            userKeyBytes = NamespaceKey.HeadBytes;
            rest = key[NamespacedSpaceBytes..];
        }

        while (true)
        {
            // A run of zeros, as numbers have them, needs no search.
            while (rest is [Escape, EscapedZero, ..] && userKeyBytes < userKey.Length)
            {
                userKey[userKeyBytes++] = 0;
                rest = rest[2..];
            }

            int zero = rest.IndexOf(Escape);
            if (zero < 0 || zero + 1 >= rest.Length || zero >= userKey.Length - userKeyBytes)
                return false;
            rest[..zero].CopyTo(userKey[userKeyBytes..]);
            userKeyBytes += zero;
            byte next = rest[zero + 1];
            rest = rest[(zero + 2)..];
            if (next == Terminator)
            {
                prefixBytes = key.Length - rest.Length;
                return true;
            }

            if (next != EscapedZero)
                return false;
            userKey[userKeyBytes++] = 0;
        }
    }

    /// <summary>Writes where a key lies.</summary>
    /// <param name="target">Gets it.</param>
    /// <param name="space">What lies there.</param>
    /// <param name="userKey">Loses what is written by that.</param>
    /// <returns>Bytes written.</returns>
    private static int WriteSpace(Span<byte> target, KeySpace space, ref ReadOnlySpan<byte> userKey)
    {
        KeyNamespace its = NamespaceKey.NamespaceOf(userKey);
        if (its == KeyNamespace.User)
        {
            target[0] = (byte)space;
            return SpaceBytes;
        }

        target[0] = (byte)KeySpace.Namespace;
        target[1] = (byte)its;
        target[2] = (byte)space;
        userKey = userKey[NamespaceKey.HeadBytes..];
        return NamespacedSpaceBytes;
    }

    private static byte[] Bound(ReadOnlySpan<byte> userKey)
    {
        const int StackBytes = 128;
        Span<byte> bound = BytesMax(userKey.Length) <= StackBytes ? stackalloc byte[StackBytes] : new byte[BytesMax(userKey.Length)];
        return bound[..WritePrefix(bound, KeySpace.Version, userKey)].ToArray();
    }

    private static int WriteEscaped(Span<byte> target, ReadOnlySpan<byte> userKey)
    {
        int length = userKey.IndexOf(Escape);
        if (length < 0)
        {
            userKey.CopyTo(target);
            return userKey.Length;
        }

        // Zeros come in numbers, several at a time: a search for each would cost more than this loop.
        userKey[..length].CopyTo(target);
        foreach (byte next in userKey[length..])
        {
            target[length++] = next;
            if (next == Escape)
                target[length++] = EscapedZero;
        }

        return length;
    }
}
