using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Rows.Transactions;

namespace ShardForge.Sql.Executor;

/// <summary>What the executor needs to run a planned query.</summary>
internal interface IRunnableQuery : IBoundQuery
{
    PlanNode Node { get; }
}

/// <summary>What the executor needs to run a planned statement.</summary>
internal interface IRunnablePlan : IStatementAccess
{
    PlanNode Node { get; }

    /// <summary>The number of slots in each row.</summary>
    int Width { get; }

    bool CallsVolatileRoutine { get; }

    /// <summary>Whether a step of the plan may change a setting for each row.</summary>
    bool ChangesSettings { get; }

    /// <summary>Whether the plan may be cached, because nothing in it depends on when it was made.</summary>
    bool IsReusable { get; }
}
