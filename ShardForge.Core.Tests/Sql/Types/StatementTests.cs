using ShardForge.Sql;
using ShardForge.Tests.Sql.Execution;

namespace ShardForge.Tests.Sql.Types;

/// <summary>Compares functions and types in statements with the recorded results of a real PostgreSQL.</summary>
/// <remarks><c>SHARDFORGE_REWRITE=1</c> asks the PostgreSQL of this machine for the answers again.</remarks>
public sealed class StatementTests
{
    [Test]
    public async Task Functions_match_PostgreSQL(
        [Values("Strings.txt", "Maths.txt", "Dates.txt", "Windows.txt", "Json.txt", "Arrays.txt", "Ranges.txt", "Patterns.txt",
            "Corners.txt")]
        string file)
    {
        if (Environment.GetEnvironmentVariable("SHARDFORGE_REWRITE") == "1")
        {
            using PostgresServer? postgres = PostgresServer.TryStart();
            if (postgres is null)
                Assert.Ignore("There is no PostgreSQL on this machine (Debian: the package postgresql).");
            GoldenCases.Check(file, postgres!.Answer);
            return;
        }

        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig());
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        GoldenCases.Check(file, statement => SqlAnswers.AnswerAsync(connection, statement).GetAwaiter().GetResult());
    }
}
