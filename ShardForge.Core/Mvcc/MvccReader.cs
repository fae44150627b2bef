using System.Buffers;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>The version that a point read found.</summary>
/// <param name="Timestamp">The version's commit timestamp, or zero if there is no version.</param>
/// <param name="Header">The version's header.</param>
/// <param name="Value">The value, or null if the key is absent, deleted or expired, or if only the header was read. A read of the newest
/// version has no timestamp to check the expiry against; use <see cref="ValueAt"/> for that.</param>
[StructLayout(LayoutKind.Auto)]
internal readonly record struct VersionRead(Timestamp Timestamp, VersionHeader Header, byte[]? Value)
{
    /// <summary>Returns the value, or null if it has expired by the given timestamp (R27).</summary>
    public byte[]? ValueAt(Timestamp moment) => Header.IsPresentAt(moment) ? Value : null;
}

/// <summary>Point reads of versions, locks and operation records from any storage engine. Stateless.</summary>
/// <remarks>
/// Reading one version is atomic and needs no engine snapshot. A caller that needs several records from the same moment, such as a version
/// and a lock, passes a snapshot.
/// </remarks>
internal static class MvccReader
{
    private const int StackKeyBytes = 512;

    // The number of tombstones after which a range check looks for a vacant range to skip, as MvccCursor does.
    private const int DeletesBeforeLook = 16;

    /// <summary>Reads the newest version of a key at or below a timestamp.</summary>
    /// <param name="engine">The engine to read.</param>
    /// <param name="userKey">The key.</param>
    /// <param name="readAt">The read timestamp, or <see cref="Timestamp.Max"/> for the newest version.</param>
    /// <param name="snapshot">The engine snapshot to read, or null for the current state.</param>
    public static VersionRead Read(
        IStorageEngine engine, ReadOnlySpan<byte> userKey, Timestamp readAt, IStorageSnapshot? snapshot = null) =>
        Read(engine, userKey, readAt, withValue: true, snapshot);

    /// <summary>Timestamp and header of the newest version at or below a timestamp, without its value.</summary>
    public static VersionRead ReadHeader(
        IStorageEngine engine, ReadOnlySpan<byte> userKey, Timestamp readAt, IStorageSnapshot? snapshot = null) =>
        Read(engine, userKey, readAt, withValue: false, snapshot);

    /// <summary>
    /// Returns the timestamp of the version that an operation wrote after <paramref name="above"/>, or zero if it wrote none. This is how a
    /// repeated request finds that it has already committed (R14, R22).
    /// </summary>
    public static Timestamp FindOperation(
        IStorageEngine engine, ReadOnlySpan<byte> userKey, OperationId operation, Timestamp above, IStorageSnapshot? snapshot = null)
    {
        Timestamp readAt = Timestamp.Max;
        while (true)
        {
            VersionRead version = ReadHeader(engine, userKey, readAt, snapshot);
            if (version.Timestamp <= above)
                return default;
            if (version.Header.Operation == operation)
                return version.Timestamp;
            readAt = version.Timestamp.Previous;
        }
    }

    /// <summary>Returns the encoded lock on a key, or null if the key is not locked.</summary>
    public static byte[]? ReadLock(IStorageEngine engine, ReadOnlySpan<byte> userKey, IStorageSnapshot? snapshot = null)
    {
        using VersionBuffer value = VersionBuffer.Rent();
        return TryReadLock(engine, userKey, value, snapshot) ? value.Written.ToArray() : null;
    }

    /// <summary>Replaces the buffer's content with the encoded lock on a key. Returns false if the key is not locked.</summary>
    public static bool TryReadLock(IStorageEngine engine, ReadOnlySpan<byte> userKey, VersionBuffer value, IStorageSnapshot? snapshot)
    {
        int bytesMax = MvccKey.BytesMax(userKey.Length);
        Span<byte> key = bytesMax <= StackKeyBytes ? stackalloc byte[StackKeyBytes] : new byte[bytesMax];
        value.Clear();
        return engine.TryGet(key[..MvccKey.WriteLock(key, userKey)], value, snapshot);
    }

    /// <summary>Whether a range changed between two timestamps: a key was written or deleted, or a visible value expired.</summary>
    /// <param name="engine">The engine to read.</param>
    /// <param name="userKeys">The range.</param>
    /// <param name="above">The start of the interval, exclusive.</param>
    /// <param name="upTo">The end of the interval, inclusive.</param>
    /// <param name="snapshot">The engine snapshot to read, or null for the current state.</param>
    /// <param name="isHidden">Returns true for engine keys to ignore. If null, all keys count.</param>
    /// <param name="vacant">The known vacant ranges, read after the snapshot was taken. May be null.</param>
    public static bool HasVersionBetween(
        IStorageEngine engine, KeyRange userKeys, Timestamp above, Timestamp upTo, IStorageSnapshot? snapshot = null,
            Func<ReadOnlySpan<byte>, bool>? isHidden = null, VacantRange[]? vacant = null)
    {
        // Rows never expire, so in a table only the versions of the interval matter.
        bool skips = NamespaceKey.NamespaceOf(userKeys.Start.Span) == KeyNamespace.Tables;
        using IStorageIterator iterator = skips ? ChangedVersions.Find(engine, userKeys, ChangedVersions.Between(above, upTo), snapshot)
            : engine.Scan(MvccKey.VersionRange(userKeys), snapshot is null ? null : new StorageScanOptions { Snapshot = snapshot });
        int deletes = 0;
        bool any = iterator.MoveNext();
        while (any)
        {
            ReadOnlySpan<byte> key = iterator.Key, value = iterator.Value;
            Timestamp timestamp = MvccKey.ReadSuffix(key[^MvccKey.SuffixBytes..]);
            bool counts = timestamp > above
                ? timestamp <= upTo
                : !skips && VersionHeader.HasExpiry(value)
                    && HasExpired(engine, key, VersionHeader.Read(value, out _), above, upTo, snapshot);
            if (counts && isHidden?.Invoke(key) != true)
                return true;
            any = VersionHeader.IsTombstone(value) && ++deletes % DeletesBeforeLook == 0 && VacantRange.TrySkip(
                vacant, key, above, reverse: false, out byte[]? behind)
                ? iterator.Seek(behind)
                : iterator.MoveNext();
        }

        return false;
    }

    // An expiry counts only for the version that was visible at `above`: the reader cannot have seen an older one.
    private static bool HasExpired(
        IStorageEngine engine, ReadOnlySpan<byte> engineKey, VersionHeader header, Timestamp above, Timestamp upTo,
        IStorageSnapshot? snapshot)
    {
        if (header.Expiry <= above || header.Expiry > upTo)
            return false;
        byte[] userKey = new byte[engineKey.Length];
        return MvccKey.TryReadVersion(engineKey, userKey, out int userKeyBytes, out Timestamp timestamp) &&
            ReadHeader(engine, userKey.AsSpan(0, userKeyBytes), above, snapshot).Timestamp == timestamp;
    }

    /// <summary>Reads a rollback mark, decision or request result stored under a key. Returns null if there is none.</summary>
    public static OperationRecord? ReadOperation(
        IStorageEngine engine, ReadOnlySpan<byte> userKey, OperationRecordKind kind, OperationId id, IStorageSnapshot? snapshot = null)
    {
        byte[] key = ArrayPool<byte>.Shared.Rent(MvccKey.OperationBytesMax(userKey.Length));
        using VersionBuffer value = VersionBuffer.Rent();
        try
        {
            int length = MvccKey.WriteOperation(key, userKey, kind, id);
            return engine.TryGet(key.AsSpan(0, length), value, snapshot) ? OperationRecord.Read(value.Written) : null;
        }
        finally
        {
            ArrayPool<byte>.Shared.Return(key);
        }
    }

    [SkipLocalsInit]
    private static VersionRead Read(
        IStorageEngine engine, ReadOnlySpan<byte> userKey, Timestamp readAt, bool withValue, IStorageSnapshot? snapshot)
    {
        int bytesMax = MvccKey.BytesMax(userKey.Length);
        byte[]? rented = null;
        Span<byte> key = bytesMax <= StackKeyBytes ? stackalloc byte[StackKeyBytes] : (rented = ArrayPool<byte>.Shared.Rent(bytesMax));
        using VersionBuffer value = VersionBuffer.Rent();
        try
        {
            int length = MvccKey.WriteVersion(key, userKey, readAt);
            Span<byte> suffix = stackalloc byte[MvccKey.SuffixBytes];
            if (!engine.TryGetVersion(key[..length], MvccKey.SuffixBytes, suffix, value, snapshot))
                return default;
            VersionHeader header = VersionHeader.Read(value.Written, out int headerBytes);
            Timestamp timestamp = MvccKey.ReadSuffix(suffix);
            Invariant.Check(timestamp <= readAt);
            bool isPresent = readAt == Timestamp.Max ? !header.IsDeleted : header.IsPresentAt(readAt);
            return new VersionRead(timestamp, header, withValue && isPresent ? value.Written[headerBytes..].ToArray() : null);
        }
        finally
        {
            if (rented is not null)
                ArrayPool<byte>.Shared.Return(rented);
        }
    }
}
