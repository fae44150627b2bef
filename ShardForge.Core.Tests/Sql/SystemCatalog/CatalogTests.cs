using ShardForge.Sql;
using ShardForge.Tests.Sql.Execution;

namespace ShardForge.Tests.Sql.SystemCatalog;

/// <summary>Compares the catalog queries of clients with the recorded results of a real PostgreSQL. Each file is one session.</summary>
/// <remarks><c>SHARDFORGE_REWRITE=1</c> asks the PostgreSQL of this machine for the answers again.</remarks>
public sealed class CatalogTests
{
    [Test]
    public async Task System_catalog_queries_match_PostgreSQL(
        [Values("Session.txt", "Objects.txt", "Information.txt", "Shapes.txt", "Psql.txt", "Npgsql.txt", "Roles.txt", "ForeignKeys.txt",
            "Blocks.txt", "Dumping.txt", "Introspection.txt", "Drivers.txt", "Dependencies.txt")] string file)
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
