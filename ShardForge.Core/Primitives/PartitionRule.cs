using System.Globalization;
using System.IO.Hashing;

namespace ShardForge;

/// <summary>
/// Defines the partition key (shard key): the part of a key whose hash determines its slot, and so its shard. The rule is fixed when the
/// cluster is formed.
/// </summary>
/// <remarks>
/// Keys with the same partition key live in one shard, so related keys can be written in one single-shard transaction and scanned from one
/// shard. Immutable.
/// </remarks>
public sealed record PartitionRule
{
    private PartitionRule(PartitionRuleKind kind, int bytes, byte delimiter)
    {
        Kind = kind;
        Bytes = bytes;
        Delimiter = delimiter;
    }

    /// <summary>The whole key is the partition key: keys spread evenly. The default.</summary>
    public static PartitionRule WholeKey { get; } = new(PartitionRuleKind.WholeKey, 0, 0);

    internal PartitionRuleKind Kind { get; }

    internal int Bytes { get; }

    internal byte Delimiter { get; }

    /// <summary>The first <paramref name="bytes"/> bytes are the partition key. A shorter key is used whole.</summary>
    /// <param name="bytes">1 to 8,192.</param>
    public static PartitionRule FixedLength(int bytes)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(bytes, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(bytes, Limits.Default.KeyBytesMax);
        return new(PartitionRuleKind.FixedLength, bytes, 0);
    }

    /// <summary>
    /// Everything before the first <paramref name="delimiter"/> is the partition key. A key without the delimiter is used whole.
    /// </summary>
    public static PartitionRule UpTo(byte delimiter) => new(PartitionRuleKind.UpTo, 0, delimiter);

    /// <inheritdoc/>
    public override string ToString() => Kind switch
    {
        PartitionRuleKind.FixedLength => $"FixedLength({Bytes})",
        PartitionRuleKind.UpTo => $"UpTo(0x{Delimiter:X2})",
        _ => "WholeKey",
    };

    /// <summary>
    /// Parses the output of <see cref="ToString"/>; a delimiter may also be a literal character: <c>WholeKey</c>, <c>FixedLength(8)</c>,
    /// <c>UpTo(/)</c>, <c>UpTo(0x2F)</c>.
    /// </summary>
    /// <exception cref="FormatException">The text is not a partition rule.</exception>
    internal static PartitionRule Parse(string text)
    {
        string trimmed = text.Trim();
        if (trimmed.Equals(nameof(WholeKey), StringComparison.OrdinalIgnoreCase))
            return WholeKey;
        int open = trimmed.IndexOf('(');
        if (open > 0 && trimmed.EndsWith(')'))
        {
            string kind = trimmed[..open], argument = trimmed[(open + 1)..^1];
            if (kind.Equals(nameof(FixedLength), StringComparison.OrdinalIgnoreCase)
                && int.TryParse(argument, NumberStyles.None, CultureInfo.InvariantCulture, out int bytes) && bytes >= 1
                    && bytes <= Limits.Default.KeyBytesMax)
                return FixedLength(bytes);
            if (kind.Equals(nameof(UpTo), StringComparison.OrdinalIgnoreCase))
            {
                if (argument.Length == 1 && char.IsAscii(argument[0]))
                    return UpTo((byte)argument[0]);
                if (argument.StartsWith("0x", StringComparison.OrdinalIgnoreCase)
                        && byte.TryParse(argument.AsSpan(2), NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture,
                        out byte delimiter))
                    return UpTo(delimiter);
            }
        }

        throw new FormatException(
            $"'{text}' is not a partition rule. Use WholeKey, FixedLength(8), with 1 to {Limits.Default.KeyBytesMax:N0} bytes, or UpTo(/), "
            + "with an ASCII character or a byte as 0x2F.");
    }

    internal ReadOnlySpan<byte> PartitionKeyOf(ReadOnlySpan<byte> key)
    {
        switch (Kind)
        {
            case PartitionRuleKind.FixedLength:
                return key.Length <= Bytes ? key : key[..Bytes];
            case PartitionRuleKind.UpTo:
                int at = key.IndexOf(Delimiter);
                return at < 0 ? key : key[..at];
            default:
                return key;
        }
    }

    internal Slot SlotOf(ReadOnlySpan<byte> key) =>
        NamespaceKey.NamespaceOf(key) == KeyNamespace.User ? Slot.OfPartitionKey(PartitionKeyOf(key)) : NamespaceKey.SlotOf(key);

    /// <summary>The slot that all keys of a range share, or null if they can be in different slots.</summary>
    internal Slot? SlotOf(KeyRange range)
    {
        ReadOnlySpan<byte> start = range.Start.Span;
        if (!range.HasEnd)
            return null;
        ReadOnlySpan<byte> end = range.End.Span;
        // Exactly one key: [k, k 00).
        if (end.Length == start.Length + 1 && end[^1] == 0 && end.StartsWith(start))
            return SlotOf(start);
        if (NamespaceKey.NamespaceOf(start) != KeyNamespace.User)
            return null;
        int prefixBytes;
        switch (Kind)
        {
            case PartitionRuleKind.FixedLength when start.Length >= Bytes:
                prefixBytes = Bytes;
                break;
            case PartitionRuleKind.UpTo:
                // The prefix includes the delimiter: "a/" selects one partition, while "a" would also match "ab/".
                prefixBytes = start.IndexOf(Delimiter) + 1;
                if (prefixBytes == 0)
                    return null;
                break;
            default:
                return null;
        }

        // Every key in the range starts with the prefix: the end is at most the prefix's successor.
        KeyRange whole = KeyRange.Prefix(start[..prefixBytes].ToArray());
        return whole.HasEnd && end.SequenceCompareTo(whole.End.Span) <= 0 ? SlotOf(start) : null;
    }
}

internal enum PartitionRuleKind : byte
{
    WholeKey = 0,
    FixedLength = 1,
    UpTo = 2,
}

/// <summary>
/// One of 65,536 hash slots: the top 16 bits of XxHash3 (seed 0) of the partition key. The hash must never change; tests pin it with golden
/// vectors.
/// </summary>
internal readonly record struct Slot(ushort Value) : IComparable<Slot>
{
    public const int Count = 65_536;

    /// <summary>The slot of the SQL catalog and of the other system rows, whose shard every database needs.</summary>
    public static Slot OfCatalog { get; } = OfPartitionKey([]);

    public static Slot OfPartitionKey(ReadOnlySpan<byte> partitionKey) => new((ushort)(XxHash3.HashToUInt64(partitionKey) >> 48));

    public int CompareTo(Slot other) => Value.CompareTo(other.Value);

    public override string ToString() => $"{Value:X4}";
}

/// <summary>A contiguous range of slots, both ends inclusive.</summary>
internal readonly record struct SlotRange(ushort First, ushort Last)
{
    public static SlotRange All => new(0, ushort.MaxValue);

    public int Count => Last - First + 1;

    public static SlotRange Of(Slot slot) => new(slot.Value, slot.Value);

    public bool Contains(Slot slot) => slot.Value >= First && slot.Value <= Last;

    public bool Overlaps(SlotRange other) => First <= other.Last && other.First <= Last;

    /// <summary>Returns the smallest range that contains both.</summary>
    public SlotRange Union(SlotRange other) => new(Math.Min(First, other.First), Math.Max(Last, other.Last));

    /// <summary>Returns the slots that this range has in common with one that it <see cref="Overlaps"/>.</summary>
    public SlotRange Intersect(SlotRange other) => new(Math.Max(First, other.First), Math.Min(Last, other.Last));

    /// <summary>Scales a hash into this range. Stored keys depend on the result, which for <see cref="All"/> is the hash.</summary>
    public Slot Place(Slot hash) => new((ushort)(First + ((uint)hash.Value * (uint)Count >> 16)));

    /// <summary>The range of the <paramref name="number"/>-th of <paramref name="count"/> equal parts.</summary>
    public static SlotRange Part(int number, int count) =>
        new((ushort)((long)number * Slot.Count / count), (ushort)(((long)(number + 1) * Slot.Count / count) - 1));

    public override string ToString() => $"{First:X4}-{Last:X4}";
}
