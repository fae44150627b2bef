using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Partitions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Printing;

/// <summary>Prints the keys of a sort for EXPLAIN, such as <c>age DESC</c> or <c>(count(*))</c>.</summary>
/// <remarks>A key is often a slot that an earlier operator has computed, so it is printed as that operator's expression.</remarks>
internal sealed class SortKeyPrinter
{
    // A chain of subqueries that each use a column twice would double the text with each level.
    private const int ExpansionsMax = 100;

    private readonly StatementPlan _plan;
    private readonly ExpressionPrinter _printer;
    private readonly ILookup<int, BoundExpression> _assigned;
    private readonly ILookup<int, AggregateCall> _aggregates;
    private readonly bool _qualifies;
    private int _expansions;

    public SortKeyPrinter(StatementPlan plan, EvaluationContext context, bool isVerbose)
    {
        PlanNode[] nodes = [.. plan.Rows.Node.AndAllBelow()];
        (_plan, _qualifies) = (plan, isVerbose || nodes.Count(static node => node.Inputs.Count == 0) > 1);
        _assigned = nodes.SelectMany(static node => node.Assignments).ToLookup(static each => each.Slot, static each => each.Value);
        _aggregates = nodes.SelectMany(static node => node.Aggregates).ToLookup(static call => call.Slot);
        _printer = new(new WrittenForms(), new ScopeTable("", []), isPretty: false, context) { NameOfRowPart = NameOf };
    }

    /// <summary>Returns the keys of an operator that sorts or merges, and none for any other.</summary>
    public string[] KeysOf(PlanNode node) =>
        node is SortNode or IncrementalSortNode or MergeAppendNode or PartitionScanNode ? [.. node.Order.Select(Print)] : [];

    private string Print(SortKey key)
    {
        _expansions = 0;
        return (key.Value is SlotValue ? Print(key.Value) : $"({Print(key.Value)})")
            + ExpressionPrinter.OrderOf(key.IsDescending, key.IsNullsFirst);
    }

    private string Print(BoundExpression value)
    {
        try
        {
            return _printer.PrintOrThrow(value).ReplaceLineEndings(" ").Trim();
        }
        catch (SqlException error) when (error.SqlState == SqlState.FeatureNotSupported)
        {
            return ColumnNames.Unknown;
        }
    }

    private string? NameOf(BoundExpression value) => value switch
    {
        ParameterValue parameter => $"${parameter.Index + 1}",
        SlotValue { ColumnName: { } name } => _qualifies ? name : name[(name.IndexOf('.', StringComparison.Ordinal) + 1)..],
        SlotValue when ++_expansions > ExpansionsMax => ColumnNames.Unknown,
        SlotValue slot when _aggregates[slot.Slot].FirstOrDefault() is { } call => $"({call.Function.Name}("
            + $"{(call.IsDistinct ? "DISTINCT " : "")}{string.Join(", ", call.Arguments.Select(Print).DefaultIfEmpty("*"))}))",
        SlotValue slot when _assigned[slot.Slot].ToArray() is [var source] =>
            source is SlotValue ? Print(source) : $"({Print(source)})",
        SlotValue slot => _plan.Rows.Columns.FirstOrDefault(column => column.Value.Matches(slot))?.Name ?? ColumnNames.Unknown,
        _ => null,
    };
}
