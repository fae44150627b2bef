using System.Data;
using System.Data.Common;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>The ADO.NET provider behaves as Npgsql does. Every test runs with both.</summary>
[TestFixture(true)]
[TestFixture(false)]
public sealed class ProviderTests(bool isNpgsql)
{
    private async Task<DbConnection> ConnectAsync(WireNode node) => isNpgsql
        ? await node.Cluster.ConnectAsync("Include Failed Batched Command=true") : await node.Cluster.Sql.OpenConnectionAsync();

    private static DbBatch CreateBatch(DbConnection connection, params string[] texts)
    {
        DbBatch batch = connection.CreateBatch();
        foreach (string text in texts)
        {
            batch.BatchCommands.Add(batch.CreateBatchCommand());
            batch.BatchCommands[^1].CommandText = text;
        }

        return batch;
    }

    [Test]
    public async Task Command_without_text_and_negative_timeout_throw()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using DbConnection connection = await ConnectAsync(node);
        await using DbCommand command = connection.CreateCommand();
        await using DbBatch batch = CreateBatch(connection, "select 1", "");

        Assert.Throws<InvalidOperationException>(() => command.ExecuteNonQuery());
        Assert.Throws<InvalidOperationException>(() => command.ExecuteScalar());
        Assert.Throws<InvalidOperationException>(() => command.ExecuteReader());
        Assert.Throws<InvalidOperationException>(command.Prepare);
        Assert.Throws<InvalidOperationException>(() => batch.ExecuteNonQuery());
        Assert.Throws<ArgumentOutOfRangeException>(() => command.CommandTimeout = -1);
        Assert.Throws<ArgumentOutOfRangeException>(() => batch.Timeout = -1);
        Assert.That(await connection.AskAsync("-- only a comment"), Is.Null);
    }

    [Test]
    public async Task Cancelled_token_runs_nothing_and_leaves_the_transaction_usable()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create table t (a int)");
        await using DbConnection connection = await ConnectAsync(node);
        CancellationToken cancelled = new(canceled: true);
        await using DbTransaction transaction = await connection.BeginTransactionAsync();
        await using DbCommand command = connection.CreateCommand();
        command.CommandText = "insert into t values (1)";
        await using DbBatch batch = CreateBatch(connection, command.CommandText);
        await command.ExecuteNonQueryAsync();

        Func<Task>[] calls =
        [
            () => command.ExecuteNonQueryAsync(cancelled), () => command.ExecuteScalarAsync(cancelled),
            () => command.ExecuteReaderAsync(cancelled), () => batch.ExecuteNonQueryAsync(cancelled),
            () => transaction.CommitAsync(cancelled), () => transaction.RollbackAsync(cancelled),
        ];
        foreach (Func<Task> call in calls)
            Assert.That((await Assert.CatchAsync<OperationCanceledException>(() => call()))!.CancellationToken, Is.EqualTo(cancelled));

        await transaction.CommitAsync();
        Assert.That(await connection.AskAsync("select count(*) from t"), Is.EqualTo(1));
    }

    [TestCase("select from where")]
    [TestCase("select * from missing")]
    [TestCase("select 1 / (n - 5000) from generate_series(1, 5000) n")]
    public async Task Error_names_the_command_of_its_batch(string failing)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using DbConnection connection = await ConnectAsync(node);
        await using DbBatch batch = CreateBatch(connection, "select 1", failing, "select 3");

        Assert.That((await Assert.CatchAsync<DbException>(() => batch.ExecuteNonQueryAsync()))!.BatchCommand,
            Is.SameAs(batch.BatchCommands[1]));
    }

    [Test]
    public async Task Provider_factory_creates_the_objects_that_generic_ADO_NET_code_needs()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using DbConnection first = await ConnectAsync(node);
        await first.AskAsync("create table t as select generate_series(1, 3) as a");
        DbProviderFactory factory = DbProviderFactories.GetFactory(first)!;
        await using DbConnection second = factory.CreateConnection()!;
        second.ConnectionString = first.ConnectionString;
        await using DbCommand command = factory.CreateCommand()!;
        DbParameter parameter = factory.CreateParameter()!;
        (command.Connection, command.CommandText) = (second, "select a from t where a > @a");
        (parameter.ParameterName, parameter.Value) = ("a", 1);
        command.Parameters.Add(parameter);
        using DbDataAdapter adapter = factory.CreateDataAdapter()!;
        adapter.SelectCommand = command;
        using DataTable table = new();

        Assert.That(adapter.Fill(table), Is.EqualTo(2));
    }
}
