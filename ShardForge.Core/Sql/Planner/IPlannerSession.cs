using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner.Statistics;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner;

/// <summary>What the planner needs from its session.</summary>
internal interface IPlannerSession : IExecutorSession
{
    StatisticsCache Statistics { get; }

    /// <summary>The current position in the pending notifications.</summary>
    object? UnsentMark { get; }

    void DiscardNotifications(object? mark);

    /// <summary>Applies a routine's SET clauses to the session and to a context, and returns the action that ends them.</summary>
    Action ApplySettings(Routine routine, ref EvaluationContext context);
}
