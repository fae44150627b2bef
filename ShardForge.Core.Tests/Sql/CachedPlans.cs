using ShardForge.Sql;
using ShardForge.Sql.Planner;

namespace ShardForge.Tests.Sql;

internal static class CachedPlans
{
    /// <summary>Returns the cached plan of a statement that a connection has run.</summary>
    public static StatementPlan Of(ShardForgeConnection connection, string text) => connection.Session
        .Parse(text, parameterNames: null, CancellationToken.None).PlansFor(connection.Session.Settings.View).FindPlan(0)!;
}
