using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Sequences;

/// <summary>Determines which definition of a sequence applies to a call, and whether other sessions may be using it.</summary>
internal enum SequenceScope : byte
{
    /// <summary>The newest committed definition applies, regardless of the caller's snapshot.</summary>
    Committed,

    /// <summary>The caller's transaction has altered the sequence, so the caller's definition applies.</summary>
    Altered,

    /// <summary>Only the caller's session can call: the sequence is temporary, or its transaction has created or restarted it.</summary>
    Private,
}

/// <summary>A run of consecutive sequence numbers. The default value is an empty run.</summary>
internal readonly record struct NumberRun(long First, long Increment, long Count)
{
    public long Last => unchecked(First + ((Count - 1) * Increment));

    /// <summary>Splits off the first <paramref name="count"/> numbers, or all if there are fewer.</summary>
    public (NumberRun Taken, NumberRun Left) Split(long count)
    {
        count = Math.Min(count, Count);
        return (this with { Count = count }, this with { First = unchecked(First + (count * Increment)), Count = Count - count });
    }
}

/// <summary>The part of a sequence's definition that decides its numbers.</summary>
internal readonly record struct SequenceRule(long Id, long StateId, long Start, long Increment, long Min, long Max, bool IsCycle)
{
    public DatabaseId Database { get; init; }

    public static SequenceRule Of(Sequence sequence) =>
        new(sequence.Id, sequence.StateId, sequence.Start, sequence.Increment, sequence.Min, sequence.Max, sequence.IsCycle)
        {
            Database = sequence.Database,
        };

    /// <summary>Returns the numbers from the next one up to the bound, or an empty run if the sequence is exhausted.</summary>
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
        writer.Write(Database.Number);
    }

    public static SequenceRule Read(BinaryReader reader) => new(reader.ReadInt64(), reader.ReadInt64(), reader.ReadInt64(),
        reader.ReadInt64(), reader.ReadInt64(), reader.ReadInt64(), reader.ReadBoolean())
    {
        Database = new DatabaseId(reader.ReadUInt32()),
    };
}
