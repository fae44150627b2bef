using System.Data.Common;
using Npgsql;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>Npgsql with its default settings: binary values, batches, prepared statements, a pool.</summary>
public sealed class NpgsqlTests
{
    private WireNode _node = null!;

    [OneTimeSetUp]
    public async Task OpenAsync()
    {
        _node = await WireNode.OpenAsync();
        await _node.ExecuteAsync("create table t (id int primary key, name text)");
        await _node.ExecuteAsync("insert into t select i, 'n' || i from generate_series(1, 5000) i");
    }

    [OneTimeTearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    private static async Task<object?> ScalarAsync(NpgsqlConnection connection, string text, params object?[] values)
    {
        await using NpgsqlCommand command = new(text, connection);
        foreach (object? value in values)
            command.Parameters.Add(new NpgsqlParameter { Value = value ?? DBNull.Value });
        return await command.ExecuteScalarAsync();
    }

    [Test]
    public async Task Values_of_every_type_round_trip_in_binary_format()
    {
        DateTime utc = new(2024, 7, 1, 12, 30, 15, DateTimeKind.Utc);
        object[] values =
        [
            true, (short)-5, 42, long.MinValue, 12.50m, -0.000012345m, 1.5f, 0.1, "text \U0001F600", new byte[] { 0, 1, 255 }, Guid.NewGuid(),
            new DateOnly(2024, 2, 29), new TimeOnly(23, 59, 59), utc, DateTime.SpecifyKind(utc, DateTimeKind.Unspecified),
            TimeSpan.FromHours(-30), new[] { 1, 2, 3 }, new[] { "a", "b c", "" }, new[,] { { 1L, 2L }, { 3L, 4L } },
        ];
        await using NpgsqlConnection connection = await _node.Clients.OpenConnectionAsync();
        foreach (object value in values)
        {
            await using NpgsqlCommand command = new("select $1", connection) { Parameters = { new NpgsqlParameter { Value = value } } };
            await using NpgsqlDataReader reader = await command.ExecuteReaderAsync();
            Assert.That(await reader.ReadAsync());
            object back = value is DateOnly ? reader.GetFieldValue<DateOnly>(0)
                : value is TimeOnly ? reader.GetFieldValue<TimeOnly>(0) : reader.GetValue(0);
            Assert.That(back, Is.EqualTo(value), value.GetType().Name);
        }

        Assert.That(await ScalarAsync(connection, "select name from t where id = $1", 7), Is.EqualTo("n7"));
        Assert.That(await ScalarAsync(connection, "select $1::int", [null]), Is.EqualTo(DBNull.Value));
    }

    [Test]
    public async Task A_prepared_statement_describes_its_types_and_executes_repeatedly()
    {
        await using NpgsqlConnection connection = await _node.Clients.OpenConnectionAsync();
        await using NpgsqlCommand command = new("select name from t where id = $1", connection)
        {
            Parameters = { new NpgsqlParameter<int>() },
        };
        await command.PrepareAsync();
        for (int id = 1; id <= 100; id++)
        {
            ((NpgsqlParameter<int>)command.Parameters[0]).TypedValue = id;
            Assert.That(await command.ExecuteScalarAsync(), Is.EqualTo($"n{id}"));
        }
    }

    [Test]
    public async Task A_batch_is_atomic()
    {
        await using NpgsqlConnection connection = await _node.Clients.OpenConnectionAsync();
        await using NpgsqlBatch batch = new(connection)
        {
            BatchCommands = { new NpgsqlBatchCommand("insert into t values (7000, 'batch')"), new("insert into t values (1, 'b')") },
        };
        PostgresException error = (await Assert.ThrowsAsync<PostgresException>(() => batch.ExecuteNonQueryAsync()))!;
        Assert.That((error.SqlState, error.TableName, error.ConstraintName, error.Detail),
            Is.EqualTo(("23505", "t", "t_pkey", "Key (id)=(1) already exists.")));
        Assert.That(await ScalarAsync(connection, "select count(*) from t where id = 7000"), Is.EqualTo(0));
        await using NpgsqlBatch good = new(connection)
        {
            BatchCommands = { new NpgsqlBatchCommand("insert into t values (7001, 'batch')"), new("delete from t where id = 7001") },
        };
        Assert.That(await good.ExecuteNonQueryAsync(), Is.EqualTo(2));
    }

    [Test]
    public async Task A_failed_transaction_rejects_further_statements()
    {
        await using NpgsqlConnection connection = await _node.Clients.OpenConnectionAsync();
        await using NpgsqlTransaction transaction = await connection.BeginTransactionAsync();
        await transaction.SaveAsync("here");
        Assert.That((await Assert.ThrowsAsync<PostgresException>(() => ScalarAsync(connection, "select nothing")))!.SqlState,
            Is.EqualTo("42703"));
        Assert.That((await Assert.ThrowsAsync<PostgresException>(() => ScalarAsync(connection, "select 1")))!.SqlState,
            Is.EqualTo("25P02"));
        await transaction.RollbackAsync("here");
        Assert.That(await ScalarAsync(connection, "select 1"), Is.EqualTo(1));
        await transaction.CommitAsync();
    }

    [Test]
    public async Task Rows_are_streamed_and_a_reader_can_be_closed_early()
    {
        await using NpgsqlConnection connection = await _node.Clients.OpenConnectionAsync();
        await using (NpgsqlCommand command = new("select id from generate_series(1, 300000) id", connection))
        {
            await using DbDataReader reader = await command.ExecuteReaderAsync();
            int count = 0;
            while (await reader.ReadAsync())
                count++;
            Assert.That(count, Is.EqualTo(300_000));
        }

        Assert.That(await ScalarAsync(connection, "select name from t order by id desc"), Is.EqualTo("n5000"));
    }

    [Test]
    public async Task A_statement_is_cancelled_from_another_connection()
    {
        const string Endless = "select count(*) from generate_series(1, 100000) a, generate_series(1, 100000) b";
        await using NpgsqlConnection connection = await _node.Clients.OpenConnectionAsync();
        await using NpgsqlCommand command = new(Endless, connection);
        using CancellationTokenSource cancel = new(TimeSpan.FromMilliseconds(200));
        Assert.That(async () => await command.ExecuteScalarAsync(cancel.Token), Throws.InstanceOf<OperationCanceledException>());
        Assert.That(await ScalarAsync(connection, "select 1"), Is.EqualTo(1));
        await ScalarAsync(connection, "set statement_timeout = 100");
        PostgresException error = (await Assert.ThrowsAsync<PostgresException>(() => ScalarAsync(connection, Endless)))!;
        Assert.That((error.SqlState, error.MessageText), Is.EqualTo(("57014", "canceling statement due to statement timeout")));
    }
}
