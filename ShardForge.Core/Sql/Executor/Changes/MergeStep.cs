using ShardForge.Sql.Executor.Ctes;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>
/// One WHEN branch of MERGE. Both of its plans read the rows that <see cref="MergeNode"/> supplies through <paramref name="Rows"/>.
/// </summary>
/// <remarks>
/// <paramref name="Choice"/> returns the same row instances that satisfy the branch's condition, with the action's subqueries evaluated.
/// <paramref name="Change"/> is null for DO NOTHING.
/// </remarks>
internal sealed record MergeStep(bool IsMatched, WorkTableScanNode Rows, PlanNode Choice, PlanNode? Change)
{
    /// <inheritdoc cref="Syntax.Tree.MergeBranch.LacksSource"/>
    public bool LacksSource { get; init; }

    /// <summary>What RETURNING needs of each changed row.</summary>
    public SlotCopies Returned { get; } = new();
}
