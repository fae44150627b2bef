using System.Collections.Immutable;

namespace ShardForge.Sql.Rows.Sequences;

/// <summary>The values of <c>currval</c> and <c>lastval</c>. They are immutable, so that a restart can go back to earlier ones.</summary>
/// <remarks>The last sequence is kept apart from the others, so that drawing from it again allocates nothing.</remarks>
internal readonly record struct ShownNumbers(long? LastSequence, long LastNumber, ImmutableDictionary<long, long> Others)
{
    public static ShownNumbers None { get; } = new(LastSequence: null, LastNumber: 0, []);

    public long? Find(long sequence) =>
        sequence == LastSequence ? LastNumber : Others.TryGetValue(sequence, out long number) ? number : null;

    public ShownNumbers With(long sequence, long number) =>
        sequence == LastSequence ? this with { LastNumber = number } : this with { Others = Others.SetItem(sequence, number) };

    public ShownNumbers AfterDrawing(long sequence, long number) =>
        new(sequence, number, LastSequence is { } last && last != sequence ? Others.SetItem(last, LastNumber) : Others);
}
