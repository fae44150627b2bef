using System.Buffers;
using System.Buffers.Binary;
using ShardForge.Mvcc;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Splits;

namespace ShardForge.Replication;

/// <summary>A shard's slot range and epoch. Immutable: each change creates a new object, so a read can detect one by reference.</summary>
/// <remarks><code>
/// key    the replica-local key number 2, from the first split on
/// value  | version 1 | shard 4 | epoch 8 | first slot 2 | last slot 2 |          little-endian
/// </code>
/// The record is written atomically with the applied index of a split. It names its shard because a child starts with a copy of its
/// parent's record; the child ignores that and uses the range that it was created with.
/// <para>Versions of the format: 1 (this one).</para>
/// </remarks>
internal sealed class ShardShape(Epoch epoch, SlotRange slots, PartitionRule rule)
{
    public const int RecordBytes = 17;

    private const byte Version = 1, LocalNumber = 2;
    private const int StackKeyBytes = 512;

    /// <summary>The epoch of every shard when the cluster is formed. A shard with a later epoch has taken part in a split.</summary>
    private static readonly Epoch s_first = new(1);

    public static byte[] RecordKey { get; } = MvccKey.Local(LocalNumber);

    public Epoch Epoch { get; } = epoch;

    public SlotRange Slots { get; } = slots;

    /// <summary>Whether the engine may still hold keys that a split has moved away, so that scans must check each key.</summary>
    public bool MayHoldForeign { get; } = epoch > s_first;

    public bool Contains(ReadOnlySpan<byte> key) => Slots == SlotRange.All || Slots.Contains(rule.SlotOf(key));

    /// <summary>Whether all the given slots belong to the shard.</summary>
    public bool Covers(SlotRange wanted) => wanted.First >= Slots.First && wanted.Last <= Slots.Last;

    /// <summary>Creates the key filter for a change feed.</summary>
    public ChangeFilter Filter(KeyRange range, SlotRange wanted) => new(range, wanted, rule);

    /// <summary>Whether a scan must skip a user key, because a split has moved it away.</summary>
    public bool Hides(ReadOnlySpan<byte> key) => MayHoldForeign && !Contains(key);

    /// <summary>
    /// Whether a scan must skip the engine key of a version, lock or operation record, because a split has moved it away.
    /// </summary>
    /// <exception cref="InvalidDataException">The engine key is malformed.</exception>
    public bool HidesEngineKey(ReadOnlySpan<byte> engineKey)
    {
        if (!MayHoldForeign)
            return false;
        byte[]? rented = null;
        Span<byte> userKey = engineKey.Length <= StackKeyBytes
            ? stackalloc byte[StackKeyBytes]
            : (rented = ArrayPool<byte>.Shared.Rent(engineKey.Length));
        try
        {
            return MvccKey.TryReadUserKey(engineKey, MvccKey.SpaceOf(engineKey), userKey, out int length, out _)
                ? !Contains(userKey[..length])
                : throw new InvalidDataException(
                    $"The replica is corrupt. Invalid engine key: {Convert.ToHexString(engineKey[..Math.Min(engineKey.Length, 32)])}.");
        }
        finally
        {
            if (rented is not null)
                ArrayPool<byte>.Shared.Return(rented);
        }
    }

    /// <summary>Moves a cursor to the next version whose key belongs to this shard.</summary>
    public bool MoveToOwn(MvccCursor cursor)
    {
        while (cursor.MoveNext())
        {
            if (!Hides(cursor.Key))
                return true;
        }

        return false;
    }

    /// <summary>Moves a cursor to the next lock whose key belongs to this shard.</summary>
    public bool MoveToOwn(LockCursor cursor)
    {
        while (cursor.MoveNext())
        {
            if (!Hides(cursor.Key))
                return true;
        }

        return false;
    }

    /// <summary>Returns the parent's range and epoch after a split.</summary>
    public ShardShape Below(SplitSpec split) => new(split.Epoch, new SlotRange(Slots.First, (ushort)(split.At.Value - 1)), rule);

    public byte[] Encode(ShardId shard)
    {
        byte[] value = new byte[RecordBytes];
        value[0] = Version;
        BinaryPrimitives.WriteInt32LittleEndian(value.AsSpan(1), shard.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(value.AsSpan(5), Epoch.Value);
        BinaryPrimitives.WriteUInt16LittleEndian(value.AsSpan(13), Slots.First);
        BinaryPrimitives.WriteUInt16LittleEndian(value.AsSpan(15), Slots.Last);
        Invariant.Check(new ShardShape(default, SlotRange.All, rule).After(value, shard) is var read && read.Epoch == Epoch
            && read.Slots == Slots);
        return value;
    }

    /// <summary>Returns the shape stored in a record if that belongs to this shard and is newer, and otherwise this shape.</summary>
    /// <exception cref="InvalidDataException">The record is corrupt or has an unknown version.</exception>
    public ShardShape After(ReadOnlySpan<byte> record, ShardId shard)
    {
        if (record.Length != RecordBytes || record[0] != Version)
            throw new InvalidDataException(
                $"Bad range record: {record.Length} bytes and version {(record.IsEmpty ? 0 : record[0])}; this build reads {RecordBytes} "
                + $"bytes of version {Version}.");
        Epoch recorded = new(BinaryPrimitives.ReadUInt64LittleEndian(record[5..]));
        return BinaryPrimitives.ReadInt32LittleEndian(record[1..]) == shard.Value && recorded > Epoch
            ? new ShardShape(
                recorded,
                new SlotRange(BinaryPrimitives.ReadUInt16LittleEndian(record[13..]), BinaryPrimitives.ReadUInt16LittleEndian(record[15..])),
                rule)
            : this;
    }
}
