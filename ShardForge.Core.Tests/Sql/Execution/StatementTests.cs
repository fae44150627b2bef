using ShardForge.Sql;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>
/// Compares statements with the recorded results of a real PostgreSQL. Each file is one session, from its first line to its last.
/// </summary>
/// <remarks><c>SHARDFORGE_REWRITE=1</c> asks the PostgreSQL of this machine for the answers again.</remarks>
public sealed class StatementTests
{
    [Test]
    public async Task Statements_match_PostgreSQL(
        [Values("Definitions.txt", "Changes.txt", "Queries.txt", "Joins.txt", "Groups.txt", "Transactions.txt",
            "Alterations.txt", "Applications.txt", "With.txt", "GroupingSets.txt", "Sessions.txt", "RowLocks.txt", "Edges.txt",
            "Dependencies.txt", "RareForms.txt", "NamesInStrings.txt", "StoredTexts.txt", "Sizes.txt", "IndexWays.txt",
            "SystemColumns.txt", "TransactionIds.txt", "UpdatableViews.txt", "Notations.txt", "TransactionModes.txt",
            "Constants.txt", "Zones.txt", "Unicode.txt", "Clock.txt", "Renames.txt", "TypeChanges.txt",
            "RepeatedStatements.txt")] string file)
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
