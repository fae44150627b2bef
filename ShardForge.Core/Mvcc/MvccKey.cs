using System.Buffers.Binary;

namespace ShardForge.Mvcc;

/// <summary>
/// Encodes the engine keys under which a user key's versions, locks and operation records are stored. They sort bytewise.
/// </summary>
/// <remarks><code>
/// version   | 40 | escaped user key | 00 01 | inverted timestamp 8 |             ordered by key, then newest first
/// lock      | 20 | escaped user key | 00 01 | zeros 8 |
/// operation | 30 | escaped user key | 00 01 | kind 1 | operation id 16 |
/// local     | 10 | number 1 | zeros 8 |
/// the first three, in a namespace other than the user's:
///           | 80 | name space 1 | 40, 20 or 30 | escaped key | 00 01 | ...
///
/// escaped            00 becomes 00 FF, every other byte stays; the terminator 00 01 is below both, so a key that is a prefix
///                    of another comes first. The head of a <see cref="NamespaceKey"/> is left out, and restored on reading
/// inverted timestamp bitwise complement, big-endian
/// </code>
/// Every key ends in <see cref="SuffixBytes"/> bytes that Bloom filters and prefix bounds ignore; only in a version do they hold a
/// timestamp. This is format version 1; a newer format must use another key space.
/// </remarks>
internal static class MvccKey
{
    /// <summary>
    /// Length of the version suffix: <see cref="Storage.StorageEngineContext.VersionSuffixBytes"/> of a replica's engine.
    /// </summary>
    public const int SuffixBytes = 8;

    public const int TerminatorBytes = 2;

    private const int SpaceBytes = 1, NamespacedSpaceBytes = 3, KindBytes = 1;
    private const byte Escape = 0x00, EscapedZero = 0xFF, Terminator = 0x01;

    /// <summary>The longest possible engine key of a version or lock. Keys of other namespaces are a few bytes shorter.</summary>
    public static int BytesMax(int userKeyBytes) => SpaceBytes + (2 * userKeyBytes) + TerminatorBytes + SuffixBytes;

    /// <summary>The longest possible engine key of an operation record.</summary>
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

    /// <summary>Writes the key of a rollback mark, a transaction decision or a request result.</summary>
    /// <returns>Bytes written.</returns>
    public static int WriteOperation(Span<byte> target, ReadOnlySpan<byte> userKey, OperationRecordKind kind, OperationId id)
    {
        int length = WritePrefix(target, KeySpace.Operation, userKey);
        target[length] = (byte)kind;
        BinaryPrimitives.WriteUInt64BigEndian(target[(length + 1)..], id.High);
        BinaryPrimitives.WriteUInt64BigEndian(target[(length + 9)..], id.Low);
        return length + KindBytes + OperationId.Bytes;
    }

    /// <summary>Returns the key of a record of replica-local state.</summary>
    public static byte[] Local(byte number)
    {
        byte[] key = new byte[SpaceBytes + 1 + SuffixBytes];
        key[0] = (byte)KeySpace.ReplicaLocal;
        key[1] = number;
        return key;
    }

    /// <summary>Writes the prefix that all records of a key share in one space: space byte, escaped key and terminator.</summary>
    /// <returns>Bytes written.</returns>
    public static int WritePrefix(Span<byte> target, KeySpace space, ReadOnlySpan<byte> userKey)
    {
        int length = WriteSpace(target, space, ref userKey);
        length += WriteEscaped(target[length..], userKey);
        target[length] = Escape;
        target[length + 1] = Terminator;
        return length + TerminatorBytes;
    }

    /// <summary>Writes the bytes with which the versions of exactly those user keys start that start with a prefix.</summary>
    /// <returns>Bytes written.</returns>
    public static int WriteStart(Span<byte> target, ReadOnlySpan<byte> userPrefix) =>
        WritePrefix(target, KeySpace.Version, userPrefix) - TerminatorBytes;

    /// <summary>Decodes the end of a user key from the bytes of a version's key that follow <see cref="WriteStart"/>.</summary>
    /// <returns>False if they are malformed.</returns>
    public static bool TryReadRest(ReadOnlySpan<byte> encoded, Span<byte> rest, out int restBytes)
    {
        restBytes = 0;
        int end = encoded.Length - SuffixBytes - TerminatorBytes, length = 0;
        if (end < 0 || encoded[end] != Escape || encoded[end + 1] != Terminator)
            return false;
        for (int at = 0; at < end; at++)
        {
            if ((rest[length++] = encoded[at]) == Escape && encoded[++at] != EscapedZero)
                return false;
        }

        restBytes = length;
        return true;
    }

    /// <summary>Like <see cref="TryReadRest"/>, for bytes that may end anywhere. Later bytes never give an earlier key.</summary>
    public static List<byte> ReadBound(ReadOnlySpan<byte> encoded)
    {
        List<byte> rest = new(encoded.Length);
        for (int at = 0; at < encoded.Length && (encoded[at] != Escape || encoded[at..] is [_, EscapedZero, ..]); at++)
        {
            rest.Add(encoded[at]);
            at += encoded[at] == Escape ? 1 : 0;
        }

        return rest;
    }

    /// <summary>Writes the suffix by which versions of one key are ordered newest first.</summary>
    public static void WriteSuffix(Span<byte> target, Timestamp timestamp) =>
        BinaryPrimitives.WriteUInt64BigEndian(target, ~timestamp.Value);

    /// <summary>Reads the timestamp from a suffix written by <see cref="WriteSuffix"/>.</summary>
    public static Timestamp ReadSuffix(ReadOnlySpan<byte> suffix) => new(~BinaryPrimitives.ReadUInt64BigEndian(suffix));

    /// <summary>
    /// Returns an engine key that sorts after all versions of a user key and before the next user key. Incrementing the terminator is
    /// enough, because it is below every byte that can continue a longer key.
    /// </summary>
    /// <param name="prefix">A prefix written by <see cref="WritePrefix"/>.</param>
    public static byte[] AfterAllVersions(ReadOnlySpan<byte> prefix)
    {
        Invariant.Check(prefix[^1] == Terminator);
        byte[] behind = prefix.ToArray();
        behind[^1]++;
        return behind;
    }

    /// <summary>Returns the space of an engine key in any namespace, or <see cref="KeySpace.None"/> if the key is too short.</summary>
    public static KeySpace SpaceOf(ReadOnlySpan<byte> engineKey) =>
        engineKey.IsEmpty ? KeySpace.None
        : engineKey[0] != (byte)KeySpace.Namespace ? (KeySpace)engineKey[0]
        : engineKey.Length < NamespacedSpaceBytes ? KeySpace.None : (KeySpace)engineKey[NamespacedSpaceBytes - 1];

    /// <summary>
    /// Returns the range of all engine keys in the same space and namespace as the given key. To cover all namespaces, use
    /// <see cref="SpaceCursor"/>.
    /// </summary>
    public static KeyRange SpaceAround(ReadOnlySpan<byte> engineKey) =>
        KeyRange.Prefix(engineKey[..(engineKey[0] == (byte)KeySpace.Namespace ? NamespacedSpaceBytes : SpaceBytes)].ToArray());

    /// <summary>
    /// Returns the engine range that holds the versions of a range of user keys. Each bound is its key's prefix, which sorts before that
    /// key's versions. The result never extends beyond the namespace in which the range starts.
    /// </summary>
    public static KeyRange VersionRange(KeyRange keys)
    {
        byte[] start = Bound(keys.Start.Span);
        if (keys.IsEmpty)
            return KeyRange.Between(start, start);
        KeyNamespace its = NamespaceKey.NamespaceOf(keys.Start.Span);
        if (keys.HasEnd && NamespaceKey.NamespaceOf(keys.End.Span) == its)
            return KeyRange.Between(start, Bound(keys.End.Span));

        // A user range that ends among the reserved keys is cut where they start, because no user key lies there.
        bool endsAtReserved = keys.HasEnd && its == KeyNamespace.User;
        return KeyRange.Between(start, endsAtReserved ? Bound(NamespaceKey.Reserved.Start.Span) : SpaceAround(start).End);
    }

    /// <summary>
    /// Returns the engine range, within one space, of the user keys that start with <paramref name="userPrefix"/> (R24): from the escaped
    /// prefix without a terminator to its byte successor.
    /// </summary>
    public static KeyRange PrefixRange(KeySpace space, ReadOnlySpan<byte> userPrefix)
    {
        byte[] start = new byte[SpaceBytes + (2 * userPrefix.Length)];
        int length = WriteSpace(start, space, ref userPrefix);
        length += WriteEscaped(start.AsSpan(length), userPrefix);
        // The space byte is below FF, so there is always a successor.
        return KeyRange.Prefix(start.AsMemory(0, length));
    }

    /// <summary>Decodes the user key and the timestamp from a version's engine key.</summary>
    /// <param name="key">An engine key of the version space.</param>
    /// <param name="userKey">Receives the user key. Must be at least as long as <paramref name="key"/>.</param>
    /// <param name="userKeyBytes">The length of the user key.</param>
    /// <param name="timestamp">The version's timestamp.</param>
    /// <returns>False if the key is not a valid version key.</returns>
    public static bool TryReadVersion(ReadOnlySpan<byte> key, Span<byte> userKey, out int userKeyBytes, out Timestamp timestamp)
    {
        timestamp = default;
        if (!TryReadUserKey(key, KeySpace.Version, userKey, out userKeyBytes, out int prefixBytes)
            || key.Length != prefixBytes + SuffixBytes)
            return false;
        timestamp = ReadSuffix(key[prefixBytes..]);
        return true;
    }

    /// <summary>Decodes the user key at the beginning of an engine key.</summary>
    /// <param name="key">The engine key.</param>
    /// <param name="space">The space that the key must belong to.</param>
    /// <param name="userKey">Receives the user key. Must be at least as long as <paramref name="key"/>.</param>
    /// <param name="userKeyBytes">The length of the user key.</param>
    /// <param name="prefixBytes">The offset of the first byte after the terminator.</param>
    /// <returns>False if the key belongs to another space or is malformed.</returns>
    public static bool TryReadUserKey(ReadOnlySpan<byte> key, KeySpace space, Span<byte> userKey, out int userKeyBytes, out int prefixBytes)
    {
        userKeyBytes = 0;
        prefixBytes = 0;
        if (SpaceOf(key) != space)
            return false;
        ReadOnlySpan<byte> rest = key[SpaceBytes..];
        if (key[0] == (byte)KeySpace.Namespace)
        {
            // The restored head is longer than its stored form. It still fits, because the terminator and the suffix are not copied.
            if (key.Length < NamespacedSpaceBytes + TerminatorBytes + SuffixBytes)
                return false;
            NamespaceKey.WriteHead(userKey, (KeyNamespace)key[SpaceBytes]);
            userKeyBytes = NamespaceKey.HeadBytes;
            rest = key[NamespacedSpaceBytes..];
        }

        while (true)
        {
            // Encoded integers contain runs of zeros, which need no search.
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

    /// <summary>Writes the bytes that name a key's namespace and space.</summary>
    /// <param name="target">The buffer to write to.</param>
    /// <param name="space">The kind of record.</param>
    /// <param name="userKey">The key. Its namespace head, if it has one, is sliced off.</param>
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

        // Zeros usually come in runs, inside encoded integers. A vectorized search for each would cost more than this loop.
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
