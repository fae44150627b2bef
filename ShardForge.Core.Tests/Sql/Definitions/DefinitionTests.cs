using ShardForge.Sql;
using ShardForge.Tests.Sql.Execution;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Definitions;

/// <summary>
/// Compares DDL statements with the recorded results of a real PostgreSQL. Each file is one session, from its first line to its last.
/// </summary>
/// <remarks><c>SHARDFORGE_REWRITE=1</c> asks the PostgreSQL of this machine for the answers again.</remarks>
public sealed class DefinitionTests
{
    [Test]
    public async Task DDL_statements_match_PostgreSQL(
        [Values("DeferrableKeys.txt", "Indexes.txt", "Inheritance.txt", "Migrations.txt", "PartitionDdl.txt", "PartitionedRows.txt",
            "PartitionTriggers.txt", "References.txt", "Settings.txt", "Tables.txt", "MultipleInheritance.txt", "NamesAndDependencies.txt",
            "IndexReadiness.txt")]
        string file)
    {
        if (Environment.GetEnvironmentVariable("SHARDFORGE_REWRITE") == "1")
        {
            using PostgresServer? postgres = PostgresServer.TryStart(tellsDetails: true);
            if (postgres is null)
                Assert.Ignore("There is no PostgreSQL on this machine (Debian: the package postgresql).");
            GoldenCases.Check(file, postgres!.Answer);
            return;
        }

        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig());

        // Use the code path for large tables. The other golden files cover the path for small ones.
        node.Node.Sql.SchemaChanges.SmallTableRowsMax = 0;
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        GoldenCases.Check(file, statement => DefinitionAnswers.AnswerAsync(connection, statement).GetAwaiter().GetResult());
    }

    [TestCase("insert into t values (1, 2, '[5,6)')")]
    [TestCase("insert into t values (2, 1, '[5,6)')")]
    [TestCase("insert into t values (2, 2, '[1,6)')")]
    [TestCase("insert into t values (1, 1, '[1,2)') on conflict do nothing")]
    public async Task A_conflict_in_an_index_that_is_not_ready_is_refused_as_not_supported(string statement)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig());
        await node.RunAsync("create table t (a int primary key, b int unique, r int4range, exclude using gist (r with &&))");
        await node.RunAsync("insert into t values (1, 1, '[1,2)')");
        await node.RunAsync("update pg_index set indisready = false where indrelid = 't'::regclass");
        Assert.That(await SqlCalls.StateAsync(node.RunAsync(statement)), Is.EqualTo("0A000"));
    }
}
