using System.Net.NetworkInformation;
using Npgsql;
using NpgsqlTypes;
using ShardForge.Sql;
using ShardForge.Tests.Sql.Definitions;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Text;

/// <summary>The rarer types, extensions and clauses that the schemas of real applications use.</summary>
public sealed class MigrationFeatureTests
{
    [Test]
    public async Task The_whole_row_in_a_type_change_has_only_the_visible_columns()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("create table t (a int, b int); insert into t values (1, 2); alter table t alter b type text using t::text");
        Assert.That(await node.RunAsync("select b from t"), Is.EqualTo("(1,2)"));
    }

    [TestCase("point", "(1,1)", "(1,2)")]
    [TestCase("circle", "<(0,0),1>", "<(0,0),2>")]
    [TestCase("jsonpath", "$.a", "$.b")]
    [TestCase("pg_snapshot", "1:2:", "1:3:")]
    public async Task Rows_and_arrays_differ_if_a_value_without_equality_does(string type, string one, string other)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync($"create table t (id int, v {type}); insert into t values (1, '{one}'), (1, '{other}')");
        Assert.That(await node.RunAsync("select count(*) from t a, t b where a is distinct from b"), Is.EqualTo("2"));
        Assert.That(await node.RunAsync("select count(*) from t a, t b where array[a.v] = array[b.v]"), Is.EqualTo("2"));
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

    [Test]
    public async Task Npgsql_sends_and_reads_points_XML_and_multiranges_and_sees_its_own_address()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using NpgsqlDataSource source = NpgsqlDataSource.Create(node.ConnectionString());
        await using NpgsqlCommand query = source.CreateCommand(
            "select $1, $1[1], $2, $3 + '{[2,5)}', $4, host(inet_client_addr()), inet_server_port()");
        query.Parameters.Add(new NpgsqlParameter { Value = new NpgsqlPoint(1.5, -2) });
        query.Parameters.Add(new NpgsqlParameter { Value = "<a>é</a>", NpgsqlDbType = NpgsqlDbType.Xml });
        query.Parameters.Add(new NpgsqlParameter { Value = new NpgsqlRange<int>[] { new(1, 2) }, DataTypeName = "int4multirange" });
        query.Parameters.Add(new NpgsqlParameter { Value = new NpgsqlLogSequenceNumber(ulong.MaxValue), DataTypeName = "pg_lsn" });

        await using NpgsqlDataReader reader = await query.ExecuteReaderAsync();

        Assert.That(await reader.ReadAsync(), Is.True);
        Assert.That(Enumerable.Range(0, reader.FieldCount).Select(reader.GetValue), Is.EqualTo(new object[]
        {
            new NpgsqlPoint(1.5, -2), -2.0, "<a>é</a>", new NpgsqlRange<int>[] { new(1, true, 5, false) },
            new NpgsqlLogSequenceNumber(ulong.MaxValue), "127.0.0.1", node.ConnectionString().Port,
        }));
    }

    [Category("Slow")]
    [TestCase("create extension pgcrypto; set statement_timeout = 50; select crypt('a', gen_salt('bf', 31))", "57014")]
    [TestCase("create extension pgcrypto; select crypt('a', 'ab')", "0A000")]
    [TestCase("create table t (a int); insert into t values (1); select age(xmin) from t", "0A000")]
    [TestCase("create table t (a int); create view v as select a from t tablesample system (1)", "0A000")]
    [TestCase("grant usage on language sql to public", "0A000")]
    [TestCase("create type r as range (subtype = int)", "0A000")]
    [TestCase("select '<!DOCTYPE a [<!ENTITY b \"c\">]><a>&b;</a>'::xml", "0A000")]
    [TestCase("create type floatrange as range (subtype = float8); select '{}'::floatmultirange", "0A000")]
    [TestCase("create type r as range (subtype = float8); select r_multirange(r(1, 2))", "0A000")]
    [TestCase("create type r as range (subtype = float8); select range_agg(r(1, 2))", "0A000")]
    [TestCase("select xpath(repeat('(', 33) || '1' || repeat(')', 33), '<a/>')", "54001")]
    [TestCase("select xpath('(/a' || repeat('[1]', 150) || ')' || repeat(' or 1', 150), '<a/>')", "54001")]
    [TestCase("select json_array(select 1)", "0A000")]
    [TestCase("create table t (p point); update t set p[0] = 5", "0A000")]
    [TestCase("do $$ declare p point = point(1, 2);\nbegin p[0] = 5;\nend $$", "0A000")]
    [TestCase("do $$ declare m int4multirange = '{[1,2)}';\nbegin m[1] = int4range(5, 6);\nend $$", "42804")]
    [TestCase("select pg_describe_object('pg_am'::regclass, 2, 0)", "0A000")]
    public async Task The_last_statement_fails(string statements, string expected)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        string answer = "";
        foreach (string statement in statements.Split("; "))
            answer = await DefinitionAnswers.AnswerAsync(connection, statement);

        Assert.That(answer, Does.StartWith($"ERROR {expected}"));
    }
}
