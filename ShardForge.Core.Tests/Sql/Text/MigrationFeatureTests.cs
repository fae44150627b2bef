using System.Net.NetworkInformation;
using Npgsql;
using NpgsqlTypes;
using ShardForge.Sql;
using ShardForge.Tests.Sql.Definitions;
using ShardForge.Tests.Sql.Execution;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Text;

/// <summary>The rarer types, extensions and clauses that the schemas of real applications use.</summary>
/// <remarks><c>SHARDFORGE_REWRITE=1</c> asks the PostgreSQL of this machine for the answers again.</remarks>
public sealed class MigrationFeatureTests
{
    [Test]
    public async Task Rare_features_match_PostgreSQL()
    {
        if (Environment.GetEnvironmentVariable("SHARDFORGE_REWRITE") == "1")
        {
            using PostgresServer? postgres = PostgresServer.TryStart(tellsDetails: true);
            if (postgres is null)
                Assert.Ignore("There is no PostgreSQL on this machine (Debian: the package postgresql).");
            GoldenCases.Check("Migrations.txt", postgres!.Answer);
            return;
        }

        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig());
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        GoldenCases.Check("Migrations.txt", statement => DefinitionAnswers.AnswerAsync(connection, statement).GetAwaiter().GetResult());
    }

    [Test]
    public async Task Npgsql_sends_and_reads_money_and_MAC_addresses()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using NpgsqlDataSource source = NpgsqlDataSource.Create(node.ConnectionString());
        await using NpgsqlCommand query = source.CreateCommand("select $1 * 2, $1::text, trunc($2), $2::text");
        query.Parameters.Add(new NpgsqlParameter { Value = -1234.5m, NpgsqlDbType = NpgsqlDbType.Money });
        query.Parameters.Add(new NpgsqlParameter { Value = PhysicalAddress.Parse("08002B010203"), NpgsqlDbType = NpgsqlDbType.MacAddr });

        await using NpgsqlDataReader reader = await query.ExecuteReaderAsync();

        Assert.That(await reader.ReadAsync(), Is.True);
        Assert.That(new[] { reader[0], reader[1], reader[2], reader[3] },
            Is.EqualTo(new object[] { -2469m, "-$1,234.50", PhysicalAddress.Parse("08002B000000"), "08:00:2b:01:02:03" }));
    }
}
