using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner.Statistics;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner;

/// <summary>What the planner needs from its session.</summary>
internal interface IPlannerSession : IExecutorSession
{
    StatisticsCache Statistics { get; }

    /// <summary>Returns the action that takes back what a statement has done to the session, before that statement restarts.</summary>
    Action RememberForRestart();

    /// <summary>Applies a routine's SET clauses to the session and to a context, and returns the action that ends them.</summary>
    Action ApplySettings(Routine routine, ref EvaluationContext context);
}
