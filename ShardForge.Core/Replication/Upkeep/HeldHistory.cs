using System.Buffers.Binary;
using ShardForge.Mvcc;

namespace ShardForge.Replication.Upkeep;

/// <summary>
/// The holds on history that a shard has confirmed (R54, R55): the number of the list, and the limit for collecting tombstones.
/// </summary>
/// <remarks>
/// <code>
/// key    the replica-local key number 5, once a hold was confirmed
/// value  | version 1 | number of the list 8 | tombstone limit 8 |          little-endian
/// </code>
/// <para>A history limit computed from an older list could drop versions that a hold protects. Every replica ignores such a limit when it
/// applies the entry, because a check before proposing could be overtaken.</para>
/// <para>Tombstones above the tombstone limit are kept even below the history limit, so that an incremental backup sees what was deleted. A
/// split's child inherits this record with the rest of the engine. This is format version 1.</para>
/// <para>They are also kept from the commit of a large transaction on, while the history limit has passed its unpublished writes (R89).
/// Only then can a record have the number zero.</para>
/// </remarks>
/// <param name="Number">Rises with every change of the list of holds. Zero if there has never been a hold.</param>
/// <param name="TombstoneLimit">Tombstones above this timestamp are kept.</param>
internal readonly record struct HeldHistory(ulong Number, Timestamp TombstoneLimit)
{
    public const int Bytes = 17;

    private const byte Version = 1, LocalNumber = 5;

    public static byte[] Key { get; } = MvccKey.Local(LocalNumber);

    /// <summary>Returns the timestamp at or below which tombstones may be collected.</summary>
    /// <param name="historyLimit">The shard's history limit.</param>
    public Timestamp TombstoneLimitAt(Timestamp historyLimit) =>
        this == default ? historyLimit : Timestamp.Earlier(TombstoneLimit, historyLimit);

    public void Write(Span<byte> target)
    {
        target[0] = Version;
        BinaryPrimitives.WriteUInt64LittleEndian(target[1..], Number);
        BinaryPrimitives.WriteUInt64LittleEndian(target[9..], TombstoneLimit.Value);
        Invariant.Check(Read(target[..Bytes]) == this);
    }

    /// <exception cref="InvalidDataException">The record is corrupt or has an unknown version.</exception>
    public static HeldHistory Read(ReadOnlySpan<byte> value)
    {
        if (value.IsEmpty)
            return default;
        return value.Length == Bytes && value[0] == Version
            ? new(BinaryPrimitives.ReadUInt64LittleEndian(value[1..]), new(BinaryPrimitives.ReadUInt64LittleEndian(value[9..])))
            : throw new InvalidDataException(
                $"The history hold record has {value.Length} bytes and version {value[0]}; this build reads {Bytes} of version {Version}.");
    }

    /// <summary>Applies a history limit command from the log.</summary>
    /// <param name="told">The list that the command was computed from, and its tombstone limit.</param>
    /// <param name="wanted">The command's history limit.</param>
    /// <param name="limit">The shard's history limit, which is raised.</param>
    /// <returns>The new state, which is unchanged if the command was computed from an older list.</returns>
    public HeldHistory After(HeldHistory told, Timestamp wanted, ref Timestamp limit)
    {
        if (told.Number < Number)
            return this;

        // The tombstone limit never falls, because tombstones up to the previous limit may already be gone.
        Timestamp before = TombstoneLimitAt(limit);
        limit = Timestamp.Later(limit, wanted);
        Timestamp tombstones = Timestamp.Later(before, Timestamp.Earlier(told == default ? wanted : told.TombstoneLimit, limit));
        return told.Number == 0 && tombstones == limit ? default : new(told.Number, tombstones);
    }
}
