using System.Data;
using System.Data.Common;
using ShardForge.Sql;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Tests the behaviour that the documentation of System.Data.Common lets a library expect of any provider.</summary>
[Spread]
public sealed class ProviderTests
{
    private ShardForgeCluster _node = null!;

    [OneTimeSetUp]
    public async Task OpenAsync() => _node = await ShardForgeCluster.OpenAsync(new() { Durable = false });

    [OneTimeTearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [Test]
    public async Task Each_command_of_a_batch_counts_its_own_rows()
    {
        await using DbBatch batch = _node.Sql.CreateBatch();
        foreach (string text in new[] { "create table counted (n int)", "insert into counted values (1), (2)", "delete from counted where n = 3" })
            batch.BatchCommands.Add(new ShardForgeBatchCommand(text));
        Assert.That(await batch.ExecuteNonQueryAsync(), Is.EqualTo(2));
        Assert.That(batch.BatchCommands.Select(static command => command.RecordsAffected), Is.EqualTo(new[] { -1, 2, 0 }));
    }

    [Test]
    public async Task SchemaOnly_execution_changes_no_data()
    {
        await ScalarAsync("create table described (name varchar(20), price numeric(10, 2)); insert into described values ('a', 1)");
        await using ShardForgeCommand delete = _node.Sql.CreateCommand("delete from described returning *");
        await using (DbDataReader reader = await delete.ExecuteReaderAsync(CommandBehavior.SchemaOnly))
        {
            IList<DbColumn> columns = await reader.GetColumnSchemaAsync();
            Assert.That(new[] { columns[0].ColumnSize, columns[1].NumericPrecision, columns[1].NumericScale }, Is.EqualTo(new[] { 20, 10, 2 }));
            Assert.That(await reader.ReadAsync(), Is.False);
        }

        await using DbDataReader deleted = await delete.ExecuteReaderAsync();
        using DataTable table = new();
        table.Load(deleted);
        Assert.That(table.Rows[0].ItemArray, Is.EqualTo(new object[] { "a", 1m }));
    }

    [Test]
    public async Task Parameters_keep_their_shape_or_are_refused()
    {
        Assert.That(await ScalarAsync("select $1::text", Array.CreateInstance(typeof(int), 2, 1)), Is.EqualTo("{{0},{0}}"));
        Assert.That(await ScalarAsync("select $1::text", "a😀"), Is.EqualTo("a😀"));
        Assert.That(() => ScalarAsync("select $1", new object[] { 1, 2.5 }), Throws.TypeOf<NotSupportedException>());
        foreach (string broken in new[] { "a😀"[..2], "a\0" })
            Assert.That(() => ScalarAsync("select $1", broken), Throws.InstanceOf<DbException>().With.Property("SqlState").EqualTo("22021"));
    }

    [Test]
    public async Task Closing_a_connection_closes_its_reader_and_rolls_back_its_transaction()
    {
        await using ShardForgeConnection connection = _node.Sql.CreateConnection();
        List<ConnectionState> states = [];
        connection.StateChange += (_, change) => states.Add(change.CurrentState);
        await connection.OpenAsync();
        await using DbTransaction transaction = await connection.BeginTransactionAsync();
        await using ShardForgeCommand command = new("select array[i], 1e40 from generate_series(1, 5000) i", connection);
        await using DbDataReader reader = await command.ExecuteReaderAsync();
        await reader.ReadAsync();
        Assert.That(await reader.GetFieldValueAsync<int?[]>(0), Is.EqualTo(new int?[] { 1 }));
        Assert.That(reader.GetDouble(1), Is.EqualTo(1e40));
        await connection.CloseAsync();
        await connection.OpenAsync();
        Assert.That(() => reader.ReadAsync(), Throws.InvalidOperationException);
        Assert.That(() => transaction.CommitAsync(), Throws.InvalidOperationException);
        Assert.That(states, Is.EqualTo(new[] { ConnectionState.Open, ConnectionState.Closed, ConnectionState.Open }));
    }

    [TestCase(System.Data.IsolationLevel.RepeatableRead)]
    [TestCase(System.Data.IsolationLevel.Serializable)]
    public async Task A_transaction_takes_its_snapshot_at_its_first_statement(System.Data.IsolationLevel level)
    {
        await ScalarAsync($"create table t{level} (n int primary key)");
        await using ShardForgeConnection connection = await _node.Sql.OpenConnectionAsync();
        await using DbTransaction transaction = await connection.BeginTransactionAsync(level);
        for (int n = 1; n <= 3; n++)
        {
            await ScalarAsync($"insert into t{level} values ({n})");
            await ScalarAsync($"select n from t{level}");
            Assert.That(await SqlAnswers.AnswerAsync(connection, $"select n from t{level}"), Is.EqualTo("n integer\n1"));
        }
    }

    private async Task<object?> ScalarAsync(string text, object? value = null)
    {
        await using ShardForgeCommand command = _node.Sql.CreateCommand(text);
        if (value is not null)
            command.Parameters.Add(new ShardForgeParameter(null, value));
        return await command.ExecuteScalarAsync();
    }

    [Test]
    public async Task ExecuteScalar_of_a_batch_runs_its_query_to_the_end()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await using ShardForgeBatch batch = connection.CreateBatch();
        batch.BatchCommands.Add(new ShardForgeBatchCommand("select"));
        Assert.That(await batch.ExecuteScalarAsync(), Is.Null);
        batch.BatchCommands[0].CommandText = "select 1 / (5000 - g) from generate_series(1, 5000) g";
        Assert.That((await Assert.ThrowsAsync<ShardForgeSqlException>(() => batch.ExecuteScalarAsync()))!.SqlState, Is.EqualTo("22012"));
    }
}
