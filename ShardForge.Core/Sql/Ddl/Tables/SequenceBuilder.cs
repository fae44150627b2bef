using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Applies and validates the options of CREATE SEQUENCE and ALTER SEQUENCE that determine the generated numbers.</summary>
internal static class SequenceBuilder
{
    /// <summary>
    /// Applies the options. The default bounds follow from the type and direction, and the default start from the bounds. An existing
    /// sequence keeps the options that are not given.
    /// </summary>
    public static Sequence Apply(Sequence old, IReadOnlyList<SequenceOption> options, bool isNew)
    {
        Dictionary<SequenceOptionKind, SequenceOption> given = [];
        foreach (SequenceOption option in options)
        {
            if (!given.TryAdd(option.Kind == SequenceOptionKind.NoCycle ? SequenceOptionKind.Cycle : option.Kind, option))
                throw new SqlException(SqlState.SyntaxError, "conflicting or redundant options", option.Position);
        }

        SqlType type = !given.TryGetValue(SequenceOptionKind.As, out SequenceOption? named) ? old.Type
            : SqlTypes.TryGet(named.Type!.Name.Name, out SqlType? found) ? found : SqlTypes.Unknown;
        Sequence sequence = WithType(old, type) with
        {
            Increment = ValueOf(SequenceOptionKind.Increment) ?? old.Increment,
            Cache = ValueOf(SequenceOptionKind.Cache) ?? old.Cache,
            IsCycle = given.TryGetValue(SequenceOptionKind.Cycle, out SequenceOption? cycle) ? cycle.Kind == SequenceOptionKind.Cycle
                : old.IsCycle,
        };
        bool isUp = sequence.Increment > 0;
        if (isNew || given.ContainsKey(SequenceOptionKind.MinValue))
            sequence = sequence with { Min = ValueOf(SequenceOptionKind.MinValue) ?? (isUp ? 1 : ~MaxOf(type)) };
        if (isNew || given.ContainsKey(SequenceOptionKind.MaxValue))
            sequence = sequence with { Max = ValueOf(SequenceOptionKind.MaxValue) ?? (isUp ? MaxOf(type) : -1) };
        sequence = sequence with { Start = ValueOf(SequenceOptionKind.Start) ?? (!isNew ? old.Start : isUp ? sequence.Min : sequence.Max) };

        Require(sequence.Increment != 0, "INCREMENT must not be zero");
        Require(sequence.Cache > 0, $"CACHE ({sequence.Cache}) must be greater than zero");
        Require(sequence.Max <= MaxOf(type), $"MAXVALUE ({sequence.Max}) is out of range for sequence data type {type}");
        Require(sequence.Min >= ~MaxOf(type), $"MINVALUE ({sequence.Min}) is out of range for sequence data type {type}");
        Require(sequence.Min < sequence.Max, $"MINVALUE ({sequence.Min}) must be less than MAXVALUE ({sequence.Max})");
        RequireWithin(sequence, "START", sequence.Start);
        return sequence;

        long? ValueOf(SequenceOptionKind kind) => given.GetValueOrDefault(kind)?.Value;
    }

    /// <summary>Changes the sequence's type. A bound that was the limit of the old type becomes the limit of the new one.</summary>
    public static Sequence WithType(Sequence sequence, SqlType type) => sequence with
    {
        Type = type,
        Min = sequence.Min == ~MaxOf(sequence.Type) ? ~MaxOf(type) : sequence.Min,
        Max = sequence.Max == MaxOf(sequence.Type) ? MaxOf(type) : sequence.Max,
    };

    public static void RequireWithin(Sequence sequence, string what, long number)
    {
        Require(number >= sequence.Min, $"{what} value ({number}) cannot be less than MINVALUE ({sequence.Min})");
        Require(number <= sequence.Max, $"{what} value ({number}) cannot be greater than MAXVALUE ({sequence.Max})");
    }

    private static long MaxOf(SqlType type) => type == SqlTypes.Int2 ? short.MaxValue : type == SqlTypes.Int4 ? int.MaxValue
        : type == SqlTypes.Int8 ? long.MaxValue
        : throw new SqlException(SqlState.InvalidParameterValue, "sequence type must be smallint, integer, or bigint");

    private static void Require(bool holds, string message)
    {
        if (!holds)
            throw new SqlException(SqlState.InvalidParameterValue, message);
    }
}
