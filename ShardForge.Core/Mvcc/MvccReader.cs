using System.Buffers;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>What a point read found.</summary>
/// <param name="Timestamp">Of the version; zero: there is none.</param>
/// <param name="Header">The version's header.</param>
/// <param name="Value">The value; null: absent, deleted, expired as of the read, or not asked for. A read of the newest of all judges no
/// expiry: <see cref="ValueAt"/> does.</param>
[StructLayout(LayoutKind.Auto)]
internal readonly record struct VersionRead(Timestamp Timestamp, VersionHeader Header, byte[]? Value)
{
    /// <summary>The value, unless it has expired by a timestamp (R27).</summary>
    public byte[]? ValueAt(Timestamp moment) => Header.IsPresentAt(moment) ? Value : null;
}

/// <summary>Point reads of versions, locks and operations over any engine. Stateless.</summary>
/// <remarks>
/// A point read asks the engine for one version: as of now that is atomic, so it needs no snapshot. What compares several things of one
/// moment (a version and a lock) passes one.
/// </remarks>
internal static class MvccReader
{
    private const int StackKeyBytes = 512;

    // As in MvccCursor.
    private const int DeletesBeforeLook = 16;

    /// <summary>The newest version at or below a timestamp.</summary>
    /// <param name="engine">Where to read.</param>
    /// <param name="userKey">The key.</param>
    /// <param name="readAt"><see cref="Timestamp.Max"/>: the newest of all.</param>
    /// <param name="snapshot">Null: as of now.</param>
    public static VersionRead Read(
        IStorageEngine engine, ReadOnlySpan<byte> userKey, Timestamp readAt, IStorageSnapshot? snapshot = null) =>
        Read(engine, userKey, readAt, withValue: true, snapshot);

    /// <summary>Timestamp and header of the newest version at or below a timestamp, without its value.</summary>
    public static VersionRead ReadHeader(
        IStorageEngine engine, ReadOnlySpan<byte> userKey, Timestamp readAt, IStorageSnapshot? snapshot = null) =>
        Read(engine, userKey, readAt, withValue: false, snapshot);

    /// <summary>The version above a timestamp that a given operation wrote (R14, R22); zero: there is none.</summary>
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

    /// <summary>The lock on a key, encoded; null: none.</summary>
    public static byte[]? ReadLock(IStorageEngine engine, ReadOnlySpan<byte> userKey, IStorageSnapshot? snapshot = null)
    {
        VersionBuffer value = VersionBuffer.Rent();
        try
        {
            return TryReadLock(engine, userKey, value, snapshot) ? value.Written.ToArray() : null;
        }
        finally
        {
            VersionBuffer.Return(value);
        }
    }

    /// <summary>Puts the lock on a key, encoded, in place of what a buffer holds. False: there is none.</summary>
    public static bool TryReadLock(IStorageEngine engine, ReadOnlySpan<byte> userKey, VersionBuffer value, IStorageSnapshot? snapshot)
    {
        int bytesMax = MvccKey.BytesMax(userKey.Length);
        Span<byte> key = bytesMax <= StackKeyBytes ? stackalloc byte[StackKeyBytes] : new byte[bytesMax];
        value.Clear();
        return engine.TryGet(key[..MvccKey.WriteLock(key, userKey)], value, snapshot);
    }

    /// <summary>
    /// Whether any key of a range has a version, delete markers too, above one timestamp and at or below another; or one that was there at
    /// the first and has expired by the second.
    /// </summary>
    /// <param name="engine">Where to read.</param>
    /// <param name="userKeys">The range.</param>
    /// <param name="above">The one.</param>
    /// <param name="upTo">The other.</param>
    /// <param name="snapshot">Null: as of now.</param>
    /// <param name="isHidden">Says of an engine key that it is not to be looked at; null: all are.</param>
    /// <param name="vacant">Where nothing was to be seen at the first timestamp, and nothing is since: taken after the snapshot. Null: not
    /// known.</param>
    public static bool HasVersionBetween(
        IStorageEngine engine, KeyRange userKeys, Timestamp above, Timestamp upTo, IStorageSnapshot? snapshot = null,
            Func<ReadOnlySpan<byte>, bool>? isHidden = null, VacantRange[]? vacant = null)
    {
        using IStorageIterator iterator = engine.Scan(
            MvccKey.VersionRange(userKeys), snapshot is null ? null : new StorageScanOptions { Snapshot = snapshot });
        int deletes = 0;
        bool any = iterator.MoveNext();
        while (any)
        {
            ReadOnlySpan<byte> key = iterator.Key, value = iterator.Value;
            Timestamp timestamp = MvccKey.ReadSuffix(key[^MvccKey.SuffixBytes..]);
            bool counts = timestamp > above
                ? timestamp <= upTo
                : VersionHeader.HasExpiry(value) && HasExpired(engine, key, VersionHeader.Read(value, out _), above, upTo, snapshot);
            if (counts && isHidden?.Invoke(key) != true)
                return true;
            any = VersionHeader.IsDeleteMark(value) && ++deletes % DeletesBeforeLook == 0 && VacantRange.TrySkip(
                vacant, key, above, reverse: false, out byte[]? behind)
                ? iterator.Seek(behind)
                : iterator.MoveNext();
        }

        return false;
    }

    // Of a version that is not the newest at the first timestamp nobody has read.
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

    /// <summary>A mark, decision or result under a key; null: none.</summary>
    public static OperationRecord? ReadOperation(
        IStorageEngine engine, ReadOnlySpan<byte> userKey, OperationRecordKind kind, OperationId id, IStorageSnapshot? snapshot = null)
    {
        byte[] key = ArrayPool<byte>.Shared.Rent(MvccKey.OperationBytesMax(userKey.Length));
        VersionBuffer value = VersionBuffer.Rent();
        try
        {
            int length = MvccKey.WriteOperation(key, userKey, kind, id);
            return engine.TryGet(key.AsSpan(0, length), value, snapshot) ? OperationRecord.Read(value.Written) : null;
        }
        finally
        {
            VersionBuffer.Return(value);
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
        VersionBuffer value = VersionBuffer.Rent();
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
            VersionBuffer.Return(value);
            if (rented is not null)
                ArrayPool<byte>.Shared.Return(rented);
        }
    }
}
