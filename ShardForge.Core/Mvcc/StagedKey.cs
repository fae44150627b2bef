using System.Buffers.Binary;
using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>Encodes the engine keys of staged writes, and reads single ones. Only keys of tables are staged.</summary>
/// <remarks><code>
/// | 80 | 01 | 28 | sum of the halves of the transaction id 8 | escaped key | 00 01 | inverted sequence number 8 |
/// </code>
/// The writes of one transaction are adjacent, so one range delete removes them. A key's writes are ordered like versions, newest first.
/// </remarks>
internal static class StagedKey
{
    private const int SpaceBytes = 3, IdBytes = 8, StackKeyBytes = 256;

    /// <summary>The engine range of the staged writes of all transactions.</summary>
    public static KeyRange All { get; } =
        KeyRange.Prefix(new[] { (byte)KeySpace.Namespace, (byte)KeyNamespace.Tables, (byte)KeySpace.Staged });

    public static int BytesMax(int userKeyBytes) => IdBytes + MvccKey.BytesMax(userKeyBytes);

    /// <returns>Bytes written.</returns>
    public static int Write(Span<byte> target, OperationId transaction, ReadOnlySpan<byte> userKey, ulong sequence)
    {
        int length = IdBytes + MvccKey.WritePrefix(target[IdBytes..], KeySpace.Staged, userKey);
        WriteHead(target, transaction);
        MvccKey.WriteSuffix(target[length..], new Timestamp(sequence));
        return length + MvccKey.SuffixBytes;
    }

    /// <summary>Returns the engine key that sorts right before all writes of a user key.</summary>
    public static byte[] Before(OperationId transaction, ReadOnlySpan<byte> userKey)
    {
        byte[] key = new byte[BytesMax(userKey.Length)];
        return key[..(Write(key, transaction, userKey, sequence: 0) - MvccKey.SuffixBytes)];
    }

    /// <summary>Returns the engine range of all staged writes of a transaction.</summary>
    public static KeyRange AllOf(OperationId transaction)
    {
        byte[] head = new byte[SpaceBytes + IdBytes];
        WriteHead(head, transaction);
        return KeyRange.Prefix(head);
    }

    /// <exception cref="InvalidDataException">The engine key is malformed.</exception>
    public static byte[] UserKeyOf(ReadOnlySpan<byte> engineKey) => ReadUserKey(engineKey, new byte[2 * engineKey.Length]).ToArray();

    /// <summary>Decodes the user key into the start of a buffer, which must have twice the length of the engine key.</summary>
    /// <exception cref="InvalidDataException">The engine key is malformed.</exception>
    public static Span<byte> ReadUserKey(ReadOnlySpan<byte> engineKey, Span<byte> buffer)
    {
        Span<byte> userKey = buffer[..engineKey.Length], plain = buffer.Slice(engineKey.Length, engineKey.Length - IdBytes);
        engineKey[IdBytes..].CopyTo(plain);
        engineKey[..SpaceBytes].CopyTo(plain);
        if (!MvccKey.TryReadUserKey(plain, KeySpace.Staged, userKey, out int length, out _))
            MvccCursor.ThrowMalformed(engineKey);
        return userKey[..length];
    }

    /// <summary>Returns a transaction's last write of a key that has not been rolled back, up to a sequence number.</summary>
    public static StagedWrite? Find(IStorageEngine engine, StagedTransaction transaction, ReadOnlySpan<byte> userKey,
        IStorageSnapshot? snapshot = null, ulong upTo = ulong.MaxValue)
    {
        if (!transaction.Covers(userKey))
            return null;

        int bytesMax = BytesMax(userKey.Length);
        Span<byte> key = bytesMax <= StackKeyBytes ? stackalloc byte[StackKeyBytes] : new byte[bytesMax];
        Span<byte> suffix = stackalloc byte[MvccKey.SuffixBytes];
        using VersionBuffer value = VersionBuffer.Rent();
        while (engine.TryGetVersion(key[..Write(key, transaction.Id, userKey, upTo)], MvccKey.SuffixBytes, suffix, value, snapshot))
        {
            ulong found = MvccKey.ReadSuffix(suffix).Value;
            upTo = transaction.LiveAtOrBelow(found);
            if (upTo == found)
                return StagedWrite.Of(found, value.Written.ToArray());
            value.Clear();
        }
        return null;
    }

    /// <summary>Whether a committed transaction's write of a key has already become a version, and so no longer counts (R89).</summary>
    public static bool IsPublished(
        IStorageEngine engine, StagedTransaction transaction, ReadOnlySpan<byte> userKey, IStorageSnapshot? snapshot = null) =>
        transaction.Phase == StagedPhase.Committed
        && MvccReader.ReadHeader(engine, userKey, Timestamp.Max, snapshot).Timestamp >= transaction.Commit;

    private static void WriteHead(Span<byte> target, OperationId transaction)
    {
        (target[0], target[1], target[2]) = ((byte)KeySpace.Namespace, (byte)KeyNamespace.Tables, (byte)KeySpace.Staged);
        BinaryPrimitives.WriteUInt64BigEndian(target[SpaceBytes..], unchecked(transaction.High + transaction.Low));
    }
}
