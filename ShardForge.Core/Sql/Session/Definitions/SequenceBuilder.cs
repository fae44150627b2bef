using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Definitions;

internal static class SequenceBuilder
{
    /// <summary>Options in the order in which they matter: the bounds follow from type and direction, the start from the bounds.</summary>
    public static Sequence Apply(Sequence sequence, IReadOnlyList<SequenceOption> options)
    {
        long? start = null;
        long? min = null;
        long? max = null;
        long typeMax = sequence.Max;
        foreach (SequenceOption option in options)
        {
            switch (option.Kind)
            {
                case SequenceOptionKind.As:
                    SqlType type = SqlTypes.TryGet(option.Type!.Name.Name, out SqlType? named) ? named : SqlTypes.Unknown;
                    typeMax = type == SqlTypes.Int2 ? short.MaxValue : type == SqlTypes.Int4 ? int.MaxValue : type == SqlTypes.Int8
                        ? long.MaxValue
                        : throw new SqlException(SqlState.InvalidParameterValue, "sequence type must be smallint, integer, or bigint",
                            option.Position);
                    break;
                case SequenceOptionKind.Start:
                    start = option.Value;
                    break;
                case SequenceOptionKind.Increment:
                    sequence = sequence with { Increment = option.Value!.Value };
                    break;
                case SequenceOptionKind.MinValue:
                    min = option.Value;
                    break;
                case SequenceOptionKind.MaxValue:
                    max = option.Value;
                    break;
                case SequenceOptionKind.Cycle or SequenceOptionKind.NoCycle:
                    sequence = sequence with { IsCycle = option.Kind == SequenceOptionKind.Cycle };
                    break;
                case SequenceOptionKind.Cache:
                    break;
                default:
                    throw SqlException.NotSupported($"{option.Kind} of a new sequence", option.Position);
            }
        }

        if (sequence.Increment == 0)
            throw new SqlException(SqlState.InvalidParameterValue, "INCREMENT must not be zero");
        bool isUp = sequence.Increment > 0;
        sequence = sequence with { Min = min ?? (isUp ? 1 : -typeMax - 1), Max = max ?? (isUp ? typeMax : -1) };
        if (sequence.Min >= sequence.Max)
        {
            throw new SqlException(SqlState.InvalidParameterValue,
                $"MINVALUE ({sequence.Min}) must be less than MAXVALUE ({sequence.Max})");
        }

        sequence = sequence with { Start = start ?? (isUp ? sequence.Min : sequence.Max) };
        if (sequence.Start < sequence.Min)
        {
            throw new SqlException(SqlState.InvalidParameterValue,
                $"START value ({sequence.Start}) cannot be less than MINVALUE ({sequence.Min})");
        }

        return sequence.Start <= sequence.Max
            ? sequence
            : throw new SqlException(SqlState.InvalidParameterValue,
                $"START value ({sequence.Start}) cannot be greater than MAXVALUE ({sequence.Max})");
    }
}
