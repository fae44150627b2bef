using ShardForge.Sql;
using ShardForge.Tests.Sql.Execution;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>Compares MERGE, ANALYZE and queries that the planner rewrites with the recorded results of a real PostgreSQL.</summary>
public sealed class PlanningGoldenTests
{
    [Test]
    public async Task Statements_match_PostgreSQL(
        [Values("Merge.txt", "Statistics.txt", "Rewrites.txt", "SemiJoins.txt", "LongLists.txt", "Reports.txt")] string file)
    {
        if (Environment.GetEnvironmentVariable("SHARDFORGE_REWRITE") == "1")
        {
            using PostgresServer postgres = PostgresServer.TryStart() ?? throw new InvalidOperationException("There is no PostgreSQL.");
            GoldenCases.Check(file, postgres.Answer);
            return;
        }

        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig());
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        GoldenCases.Check(file, statement => SqlAnswers.AnswerAsync(connection, statement).GetAwaiter().GetResult());
    }
}
