using ShardForge.Sql.Execution.CommonTables;

namespace ShardForge.Sql.Execution.Changes;

/// <summary>One WHEN of MERGE. Both of its plans read the rows that <see cref="MergeNode"/> hands to <paramref name="Rows"/>.</summary>
/// <remarks><paramref name="Choice"/>: passes the very rows for which the condition holds, with the inner queries of the action computed.
/// <paramref name="Change"/>: null: DO NOTHING.</remarks>
internal sealed record MergeStep(bool IsMatched, WorkingRowsNode Rows, PlanNode Choice, PlanNode? Change);
