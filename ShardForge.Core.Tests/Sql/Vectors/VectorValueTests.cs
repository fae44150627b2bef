using Npgsql;
using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Vectors;

/// <summary>Vectors as .NET values and in binary form, and the parts of pgvector that are refused.</summary>
public sealed class VectorValueTests
{
    private ShardForgeCluster _node = null!;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await _node.RunAsync("create extension vector; create table t (id int primary key, v vector(2), h halfvec(2), many vector[])");
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _node.DisposeAsync();

    [Test]
    public async Task In_process_a_vector_is_a_ReadOnlyMemory_of_floats()
    {
        ReadOnlyMemory<float> vector = new([1.5f, 0.1f]);
        await using ShardForgeConnection session = await _node.Sql.OpenConnectionAsync();
        await using ShardForgeCommand command = new("""
            insert into t values (1, @v, @v, @many);
            select v, h, many, vector_dims(@v), v <-> @text::vector, @v from t where id = 1 order by h <=> @v limit 1
            """, session);
        command.Parameters.Add(new ShardForgeParameter("v", vector));
        command.Parameters.Add(new ShardForgeParameter("many", new[] { vector, vector[..1] }));
        command.Parameters.Add(new ShardForgeParameter("text", "[4.5, 0.1]"));
        await using (ShardForgeDataReader reader = await command.ExecuteReaderAsync())
        {
            Assert.That(await reader.ReadAsync(), Is.True);
            Assert.That(reader.GetFieldType(0), Is.EqualTo(typeof(ReadOnlyMemory<float>)));
            Assert.That(((ReadOnlyMemory<float>)reader[0]).ToArray(), Is.EqualTo(vector.ToArray()));
            Assert.That(await reader.GetFieldValueAsync<float[]>(1), Is.EqualTo([1.5f, (float)(Half)0.1f]));
            Assert.That(((ReadOnlyMemory<float>[])reader[2]).Select(static each => each.Length), Is.EqualTo([2, 1]));
            Assert.That((reader[3], reader[4], reader.GetString(5)), Is.EqualTo((2, 3.0, "[1.5,0.1]")));
        }

        foreach (float[] wrong in (float[][])[[1, float.NaN], [1, 2, 3], []])
        {
            command.Parameters[0].Value = new ReadOnlyMemory<float>(wrong);
            Assert.That(await command.ExecuteNonQueryAsync().StateAsync(), Is.EqualTo("22000"));
        }
    }

    [TestCase("v", "000200003F800000C0000000", "[1,-2]")]
    [TestCase("h", "000200003C00C000", "[1,-2]")]
    [TestCase("v", "000100003F800000", "22000")]
    [TestCase("v", "000200013F800000C0000000", "22000")]
    [TestCase("v", "000200003F8000007FC00000", "22000")]
    [TestCase("h", "000200003C007C00", "22000")]
    [TestCase("v", "00000000", "22000")]
    [TestCase("v", "FFFF0000", "54000")]
    [TestCase("v", "000200003F800000", "08P01")]
    [TestCase("v", "000200003F800000C000000000", "22P03")]
    public async Task The_binary_form_is_read_and_checked_as_in_pgvector(string column, string hex, string expected)
    {
        await using NpgsqlConnection session = new(_node.ConnectionString);
        await session.OpenAsync();
        await using NpgsqlTransaction transaction = await session.BeginTransactionAsync();
        try
        {
            await using (NpgsqlBinaryImporter copy = await session.BeginBinaryImportAsync($"copy t (id, {column}) from stdin binary"))
            {
                await copy.WriteRowAsync(CancellationToken.None, 2, Convert.FromHexString(hex));
                await copy.CompleteAsync();
            }

            await using NpgsqlCommand select = new($"select {column}::text from t where id = 2", session);
            Assert.That(await select.ExecuteScalarAsync(), Is.EqualTo(expected));
        }
        catch (PostgresException error)
        {
            Assert.That(error.SqlState, Is.EqualTo(expected));
        }
    }

    [TestCase("create table s (v sparsevec(5))")]
    [TestCase("select '{1:1}/5'::public.sparsevec")]
    [TestCase("create index on t using hnsw ((binary_quantize(v)::bit(2)) bit_hamming_ops)")]
    [TestCase("create index on t using ivfflat ((binary_quantize(v)::bit(2)) bit_hamming_ops)")]
    public async Task Sparse_vectors_and_indexes_on_bits_are_refused(string statement) =>
        Assert.That(await _node.RunAsync(statement).StateAsync(), Is.EqualTo("0A000"));
}
