using System.Buffers.Binary;
using System.Diagnostics.CodeAnalysis;

namespace ShardForge;

/// <summary>
/// A position (cursor) in a cluster's change feed, across shards: after every commit up to some timestamp, and before every later one.
/// </summary>
/// <remarks>
/// Store a position as bytes to resume from it after a restart; positions of one cluster can be compared. To copy a range and follow it:
/// read a snapshot at the position's timestamp, then watch from the position. Every change is then delivered exactly once.
/// <code>bytes | version 1 | commit timestamp 8, big-endian |          so the bytes are ordered as the positions are</code>
/// </remarks>
public readonly struct FeedPosition : IEquatable<FeedPosition>, IComparable<FeedPosition>
{
    private const byte Version = 1;

    /// <summary>The length of the array that <see cref="ToBytes"/> returns.</summary>
    public const int Bytes = 1 + sizeof(ulong);

    /// <summary>Creates the position after everything committed at or before a timestamp.</summary>
    /// <param name="timestamp">A commit or snapshot timestamp of this cluster.</param>
    public FeedPosition(Timestamp timestamp) => Timestamp = timestamp;

    /// <summary>The position before the oldest retained change. This is the default value.</summary>
    public static FeedPosition Beginning => default;

    /// <summary>The position after every write acknowledged before the watch begins.</summary>
    public static FeedPosition Now => new(Timestamp.Max);

    /// <summary>
    /// The timestamp of the last commit that this position covers. Read at it (<see cref="ScanOptions.AtTimestamp"/>), or compare it with
    /// commit timestamps.
    /// </summary>
    public Timestamp Timestamp { get; }

    internal bool IsBeginning => Timestamp.IsZero;

    internal bool IsNow => Timestamp == Timestamp.Max;

    /// <summary>Serializes the position for storage.</summary>
    public byte[] ToBytes()
    {
        byte[] bytes = new byte[Bytes];
        bytes[0] = Version;
        BinaryPrimitives.WriteUInt64BigEndian(bytes.AsSpan(1), Timestamp.Value);
        return bytes;
    }

    /// <summary>Reads what <see cref="ToBytes"/> wrote.</summary>
    /// <exception cref="FormatException">The bytes are not a position, or were written by a newer version.</exception>
    public static FeedPosition Parse(ReadOnlySpan<byte> bytes) =>
        TryParse(bytes, out FeedPosition position) ? position
            : throw new FormatException(
                $"{bytes.Length} bytes{(bytes.IsEmpty ? "" : $" of version {bytes[0]}")} are not a change feed position; {Bytes} of "
                + $"version {Version} are expected.");

    /// <summary>Reads what <see cref="ToBytes"/> wrote.</summary>
    /// <returns>False if the bytes are not a position, or were written by a newer version.</returns>
    public static bool TryParse(ReadOnlySpan<byte> bytes, out FeedPosition position)
    {
        position = default;
        if (bytes.Length != Bytes || bytes[0] != Version)
            return false;
        position = new(new Timestamp(BinaryPrimitives.ReadUInt64BigEndian(bytes[1..])));
        return true;
    }

    /// <inheritdoc/>
    public int CompareTo(FeedPosition other) => Timestamp.CompareTo(other.Timestamp);

    /// <inheritdoc/>
    public bool Equals(FeedPosition other) => Timestamp == other.Timestamp;

    /// <inheritdoc/>
    public override bool Equals([NotNullWhen(true)] object? obj) => obj is FeedPosition other && Equals(other);

    /// <inheritdoc/>
    public override int GetHashCode() => Timestamp.GetHashCode();

    /// <inheritdoc/>
    public override string ToString() => IsNow ? "now" : IsBeginning ? "beginning" : Timestamp.ToString();

    /// <summary>Whether the positions are equal.</summary>
    public static bool operator ==(FeedPosition left, FeedPosition right) => left.Equals(right);

    /// <summary>Whether the positions differ.</summary>
    public static bool operator !=(FeedPosition left, FeedPosition right) => !left.Equals(right);

    /// <summary>Whether the first is before the second.</summary>
    public static bool operator <(FeedPosition left, FeedPosition right) => left.CompareTo(right) < 0;

    /// <summary>Whether the first is after the second.</summary>
    public static bool operator >(FeedPosition left, FeedPosition right) => left.CompareTo(right) > 0;

    /// <summary>Whether the first is before the second, or the same.</summary>
    public static bool operator <=(FeedPosition left, FeedPosition right) => left.CompareTo(right) <= 0;

    /// <summary>Whether the first is after the second, or the same.</summary>
    public static bool operator >=(FeedPosition left, FeedPosition right) => left.CompareTo(right) >= 0;
}
