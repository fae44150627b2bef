using System.Buffers.Binary;
using ShardForge.Mvcc;

namespace ShardForge.Replication;

/// <summary>
/// What the shard has been told of holds on history (R54, R55): up to which change of their list, and which delete marks stay for them.
/// </summary>
/// <remarks><code>
/// key    the replica-local key number 5, once a hold was confirmed
/// value  | version 1 | number of the list 8 | limit of delete marks 8 |          little-endian
/// </code>
/// A limit of history that was computed from an older list could drop what a hold is there for. It is ignored where it is applied, on every
/// replica: a question would be no promise. Delete marks above their limit stay, though the limit of history has passed them, so that an
/// increment of a backup knows what was deleted. A split's child has its parent's, as all that lies in the engine.
/// <para>Versions of the format: 1 (this one).</para></remarks>
/// <param name="Number">Rises with every change of the list of holds; 0: there never was one.</param>
/// <param name="DeletesLimit">Delete marks above it stay.</param>
internal readonly record struct HeldHistory(ulong Number, Timestamp DeletesLimit)
{
    public const int Bytes = 17;

    private const byte Version = 1, LocalNumber = 5;

    public static byte[] Key { get; } = MvccKey.Local(LocalNumber);

    /// <summary>Delete marks at or below it may go.</summary>
    /// <param name="historyLimit">The shard's limit of history.</param>
    public Timestamp DeletesLimitAt(Timestamp historyLimit) => Number == 0 ? historyLimit : Timestamp.Earlier(DeletesLimit, historyLimit);

    public void Write(Span<byte> target)
    {
        target[0] = Version;
        BinaryPrimitives.WriteUInt64LittleEndian(target[1..], Number);
        BinaryPrimitives.WriteUInt64LittleEndian(target[9..], DeletesLimit.Value);
        Invariant.Check(Read(target[..Bytes]) == this);
    }

    /// <exception cref="InvalidDataException">Not what <see cref="Write"/> writes.</exception>
    public static HeldHistory Read(ReadOnlySpan<byte> value)
    {
        if (value.IsEmpty)
            return default;
        return value.Length == Bytes && value[0] == Version
            ? new(BinaryPrimitives.ReadUInt64LittleEndian(value[1..]), new(BinaryPrimitives.ReadUInt64LittleEndian(value[9..])))
            : throw new InvalidDataException(
                $"What is held of history has {value.Length} bytes and version {value[0]}; this build reads {Bytes} of version {Version}.");
    }

    /// <summary>What a limit that comes with the log changes.</summary>
    /// <param name="told">From which list it was computed, and its limit of delete marks.</param>
    /// <param name="wanted">Its limit of history.</param>
    /// <param name="limit">The shard's limit of history.</param>
    /// <returns>The same: it was computed from an older list, and is ignored.</returns>
    public HeldHistory After(HeldHistory told, Timestamp wanted, ref Timestamp limit)
    {
        if (told.Number < Number)
            return this;

        // Marks up to the first hold's limit may be gone already.
        Timestamp before = DeletesLimitAt(limit);
        limit = Timestamp.Later(limit, wanted);
        return told.Number == 0 ? this : new(told.Number, Timestamp.Later(before, Timestamp.Earlier(told.DeletesLimit, limit)));
    }
}
