namespace ShardForge;

/// <summary>
/// A point in the cluster's history, issued by its timestamp oracle. Each timestamp is unique and higher than all issued before it, on any
/// node.
/// </summary>
/// <remarks><code>| milliseconds since 1970, by the cluster's clock 46 | counter 18 |</code>
/// The timestamp of a commit (<see cref="P:ShardForge.ShardForgeTransaction.CommitTimestamp"/>) can be stored, compared, and read at
/// (<see cref="ReadOptions.AtTimestamp"/>): such a read sees everything committed at or below it. Zero is before everything.
/// </remarks>
/// <param name="Value">The timestamp as a number, to store it.</param>
public readonly record struct Timestamp(ulong Value) : IComparable<Timestamp>
{
    internal const int CounterBits = 18;

    /// <summary>The distance of two commits, which leaves logical replication the positions in between (R174).</summary>
    internal const int Spacing = 64;

    internal static Timestamp Zero => default;

    internal static Timestamp Max => new(ulong.MaxValue);

    /// <summary>Whether this is the zero timestamp, which precedes all others.</summary>
    public bool IsZero => Value == 0;

    internal Timestamp Next => new(Value + 1);

    internal Timestamp Previous => new(Value - 1);

    /// <summary>The first multiple of <see cref="Spacing"/> at or after this timestamp.</summary>
    internal Timestamp Spaced => RoundUp(Spacing);

    internal Timestamp RoundUp(int spacing) => new((Value + (ulong)spacing - 1) / (ulong)spacing * (ulong)spacing);

    internal long Milliseconds => (long)(Value >> CounterBits);

    /// <summary>The time by the cluster's clock, to the millisecond, capped at <see cref="DateTimeOffset.MaxValue"/>.</summary>
    public DateTimeOffset Time =>
        Milliseconds <= s_millisecondsMax ? DateTimeOffset.FromUnixTimeMilliseconds(Milliseconds) : DateTimeOffset.MaxValue;

    private static readonly long s_millisecondsMax = DateTimeOffset.MaxValue.ToUnixTimeMilliseconds();

    /// <inheritdoc/>
    public int CompareTo(Timestamp other) => Value.CompareTo(other.Value);

    internal static Timestamp Later(Timestamp left, Timestamp right) => left.Value >= right.Value ? left : right;

    internal static Timestamp Earlier(Timestamp left, Timestamp right) => left.Value <= right.Value ? left : right;

    /// <summary>Whether one timestamp is before another.</summary>
    public static bool operator <(Timestamp left, Timestamp right) => left.Value < right.Value;

    /// <summary>Whether one timestamp is after another.</summary>
    public static bool operator >(Timestamp left, Timestamp right) => left.Value > right.Value;

    /// <summary>Whether one timestamp is before another, or the same.</summary>
    public static bool operator <=(Timestamp left, Timestamp right) => left.Value <= right.Value;

    /// <summary>Whether one timestamp is after another, or the same.</summary>
    public static bool operator >=(Timestamp left, Timestamp right) => left.Value >= right.Value;

    /// <summary>Formats the timestamp as <c>milliseconds.counter</c>.</summary>
    public override string ToString() => $"{Milliseconds}.{Value & ((1UL << CounterBits) - 1)}";
}
