using ShardForge.Sql;
using ShardForge.Tests.Sql.Execution;

namespace ShardForge.Tests.Sql;

/// <summary>Runs every <see cref="GoldenFile"/> on one node. <see cref="Matrix.ConfigurationMatrixTests"/> runs them on three.</summary>
/// <remarks><c>SHARDFORGE_REWRITE=1</c> asks the PostgreSQL of this machine for the answers again.</remarks>
[Parallelizable(ParallelScope.All)]
public sealed class GoldenFileTests
{
    [TestCaseSource(typeof(GoldenFile), nameof(GoldenFile.All))]
    public async Task Statements_match_PostgreSQL(GoldenFile file)
    {
        if (Environment.GetEnvironmentVariable("SHARDFORGE_REWRITE") == "1")
        {
            Rewrite(file);
            return;
        }

        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });

        // These files take the path for large tables, and the others cover the path for small ones.
        if (file.Folder == "Definitions")
            node.Node.Sql.SchemaChanges.SmallTableRowsMax = 0;
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await file.CheckAsync(text => file.AnswerAsync(connection, text), $"{file}; SHARDFORGE_REWRITE=1 writes it anew");

        // The files leave catalogs of every kind, in which the consistency check must find nothing. Problems of rows have examples.
        Assert.That((await node.Admin.CheckAsync()).Problems.Where(static problem => problem.Examples.Count == 0)
            .Select(static problem => $"{problem.Table} {problem.Name}: {problem.Description}"), Is.Empty);
    }

    private static void Rewrite(GoldenFile file)
    {
        using PostgresServer? postgres = PostgresServer.TryStart(file.HasDetails);
        if (postgres is null)
            Assert.Ignore("There is no PostgreSQL on this machine (Debian: the package postgresql).");
        int version = Path.GetFileName(file.Name)
            is "VirtualColumns.txt" or "Returning.txt" or "SetExpression.txt" or "BuiltInNames.txt" ? 18
            : file.Folder is "Security" or "TextSearch" ? 16 : 15;
        if (postgres.Answer($"select current_setting('server_version_num')::int >= {version}0000").EndsWith("\nf", StringComparison.Ordinal))
            Assert.Ignore($"This file has the answers of PostgreSQL {version}. SHARDFORGE_POSTGRES names its folder.");
        if (file.Folder == "Vectors" && !postgres.Answer("select name from pg_available_extensions").Split('\n').Contains("vector"))
            Assert.Ignore("This file has the answers of pgvector. SHARDFORGE_POSTGRES names the folder of a PostgreSQL that has it.");
        GoldenCases.Check(file.Name, statement => file.Shorten(postgres.Answer(statement)));
    }
}
