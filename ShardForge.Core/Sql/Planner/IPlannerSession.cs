using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner.Statistics;

namespace ShardForge.Sql.Planner;

/// <summary>What the planner needs from its session.</summary>
internal interface IPlannerSession : IExecutorSession
{
    StatisticsCache Statistics { get; }
}
