using ShardForge.Sql.Catalog;

namespace ShardForge.Sql.Session.Sequences;

/// <summary>Which definition of a sequence counts for a call, and who else may be calling.</summary>
internal enum SequenceScope : byte
{
    /// <summary>The newest committed definition counts, whatever the snapshot of the caller shows.</summary>
    Committed,

    /// <summary>The caller's transaction has altered the sequence, so the caller's definition counts.</summary>
    Altered,

    /// <summary>Only the caller's session can call: the sequence is temporary, or its transaction has created or restarted it.</summary>
    Private,
}

/// <summary>Consecutive numbers of a sequence. The default value has none.</summary>
internal readonly record struct NumberRun(long First, long Increment, long Count)
{
    public long Last => unchecked(First + ((Count - 1) * Increment));

    /// <summary>Splits off the first <paramref name="count"/> numbers, or all if there are fewer.</summary>
    public (NumberRun Taken, NumberRun Left) Split(long count)
    {
        count = Math.Min(count, Count);
        return (this with { Count = count }, new NumberRun(unchecked(First + (count * Increment)), Increment, Count - count));
    }
}

/// <summary>The part of a sequence's definition that decides its numbers.</summary>
internal readonly record struct SequenceRule(long Id, long StateId, long Start, long Increment, long Min, long Max, bool IsCycle)
{
    public static SequenceRule Of(Sequence sequence) =>
        new(sequence.Id, sequence.StateId, sequence.Start, sequence.Increment, sequence.Min, sequence.Max, sequence.IsCycle);

    /// <summary>Returns the numbers from the next one up to the bound. There are none if the sequence is used up.</summary>
    public NumberRun After(SequenceState state)
    {
        Int128 next = (Int128)state.Last + (state.IsCalled ? Increment : 0);
        if (next < Min || next > Max)
        {
            if (!IsCycle)
                return default;
            next = Increment > 0 ? Min : Max;
        }

        return new NumberRun((long)next, Increment, long.CreateSaturating((((Increment > 0 ? Max : Min) - next) / Increment) + 1));
    }

    public void Write(BinaryWriter writer)
    {
        foreach (long number in (ReadOnlySpan<long>)[Id, StateId, Start, Increment, Min, Max])
            writer.Write(number);
        writer.Write(IsCycle);
    }

    public static SequenceRule Read(BinaryReader reader) => new(reader.ReadInt64(), reader.ReadInt64(), reader.ReadInt64(),
        reader.ReadInt64(), reader.ReadInt64(), reader.ReadInt64(), reader.ReadBoolean());
}
