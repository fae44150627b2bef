using System.Data.Common;
using ShardForge.Tests.Sql.Execution;

namespace ShardForge.Tests.Sql.Types;

/// <summary>Floats of all magnitudes are printed as PostgreSQL prints them, so that equal values compare as equal in text.</summary>
/// <remarks><c>SHARDFORGE_SEED</c> repeats a run, and <c>SHARDFORGE_LONG=1</c> makes a long one.</remarks>
[Category("Seeded")]
public sealed class FloatTextTests
{
    [Test]
    public async Task A_decimal_halfway_between_two_floats_is_not_their_text()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using DbCommand command = node.Sql.CreateCommand("select concat_ws(' ', 50001008::real, -1e23::float8, 1e22::float8)");
        Assert.That(await command.ExecuteScalarAsync(), Is.EqualTo("5.0001008e+07 -9.999999999999999e+22 1e+22"));
    }

    [Test]
    [Category("Slow")]
    public async Task Floats_of_all_magnitudes_have_the_text_of_PostgreSQL()
    {
        using PostgresServer postgres = PostgresServer.TryStart() ?? throw new IgnoreException("There is no PostgreSQL on this machine.");
        int seed = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED"), out int given) ? given : 1;
        int count = Environment.GetEnvironmentVariable("SHARDFORGE_LONG") == "1" ? 500_000 : 30_000;
        Random random = new(seed);
        double[] round =
        [
            .. Enumerable.Range(-1074, 2098).Select(static power => Math.ScaleB(1, power)),
            .. Enumerable.Range(0, count).Select(_ => double.Parse($"{random.NextInt64(1L << random.Next(1, 56))}e{random.Next(-12, 30)}")),
        ];
        double[] doubles =
        [
            .. round, .. round.Select(Math.BitIncrement), .. round.Select(static value => -Math.BitDecrement(value)),
            .. Enumerable.Range(0, count).Select(_ => BitConverter.Int64BitsToDouble(random.NextInt64())),
        ];
        float[] singles =
        [
            .. round.Select(static value => (float)value), .. round.Select(static value => MathF.BitIncrement((float)value)),
            .. Enumerable.Range(0, count).Select(_ => -BitConverter.Int32BitsToSingle(random.Next())),
        ];

        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using DbConnection ours = await node.Sql.OpenConnectionAsync(), theirs = postgres.Connect();
        foreach (Array values in (Array[])[doubles, singles])
        {
            Assert.That((await PrintAsync(ours, values)).Zip(await PrintAsync(theirs, values), static (our, their) => (our, their))
                .Where(static pair => pair.our != pair.their).Take(10), Is.Empty, $"SHARDFORGE_SEED={seed}");
        }
    }

    private static async Task<string[]> PrintAsync(DbConnection connection, Array values)
    {
        await using DbCommand command = connection.CreateCommand();
        command.CommandText = "select array_to_string($1, ' ')";
        DbParameter parameter = command.CreateParameter();
        parameter.Value = values;
        command.Parameters.Add(parameter);
        string[] texts = ((string)(await command.ExecuteScalarAsync())!).Split(' ');
        Assert.That(texts, Has.Length.EqualTo(values.Length));
        return texts;
    }
}
