using System.Data.Common;
using System.Text.Json;
using ShardForge.Sql;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Tests commands, readers and transactions of the ADO.NET provider.</summary>
public sealed class DataTests
{
    private ShardForgeCluster _node = null!;
    private ShardForgeConnection _connection = null!;

    [SetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        _connection = await _node.Sql.OpenConnectionAsync();
        await ExecuteAsync("create table t (id int primary key, name text)");
        await ExecuteAsync("insert into t select i, 'n' || i from generate_series(1, 5000) i");
    }

    [TearDown]
    public async Task CloseAsync()
    {
        await _connection.DisposeAsync();
        await _node.DisposeAsync();
    }

    private async Task<int> ExecuteAsync(string text)
    {
        await using ShardForgeCommand command = new(text, _connection);
        return await command.ExecuteNonQueryAsync();
    }

    private async Task<object?> ScalarAsync(string text, params (string? Name, object? Value)[] parameters)
    {
        await using ShardForgeCommand command = new(text, _connection);
        foreach ((string? name, object? value) in parameters)
            command.Parameters.Add(new ShardForgeParameter(name, value));
        return await command.ExecuteScalarAsync();
    }

    [Test]
    public async Task Parameters_are_bound_by_position_and_by_name()
    {
        Assert.That(await ScalarAsync("select name from t where id = $1", (null, 7)), Is.EqualTo("n7"));
        Assert.That(await ScalarAsync("select name from t where id = @id", ("id", 7)), Is.EqualTo("n7"));
        Assert.That(await ScalarAsync("select name from t where id = :id and name = :name", ("@name", "n8"), (":id", 8L)),
            Is.EqualTo("n8"));
        Assert.That(await ScalarAsync("select count(*) from t where id = any (@ids)", ("ids", new[] { 1, 2, 9999 })), Is.EqualTo(2));
        Assert.That(await ScalarAsync("select @nothing::int", ("nothing", null)), Is.EqualTo(DBNull.Value));
        Assert.That(await ScalarAsync("select id from t where id = $1", (null, "12")), Is.EqualTo(12),
            "a string takes the type that is needed");
    }

    [Test]
    public async Task Values_are_returned_as_dotnet_types()
    {
        DateTime utc = new(2024, 7, 1, 12, 30, 15, DateTimeKind.Utc);
        object[] values =
        [
            true, (short)-5, 42, long.MinValue, 12.50m, 1.5f, 0.1, "text", new byte[] { 0, 1, 255 }, Guid.NewGuid(),
                new DateOnly(2024, 2, 29),
            new TimeOnly(23, 59, 59), utc, DateTime.SpecifyKind(utc, DateTimeKind.Unspecified), TimeSpan.FromHours(-30), new[] { 1, 2, 3 },
                new[] { "a", "b" },
        ];
        foreach (object value in values)
        {
            object? back = await ScalarAsync("select $1", (null, value));
            Assert.That(back, Is.EqualTo(value), value.GetType().Name);
            Assert.That(back!.GetType(), Is.EqualTo(value.GetType()));
        }

        Assert.That(await ScalarAsync("select $1", (null, new DateTimeOffset(utc))), Is.EqualTo(utc));
        Assert.That(await ScalarAsync("select $1::jsonb -> 'a'", (null, JsonDocument.Parse("{\"a\": 1}"))), Is.EqualTo("1"));
        await using ShardForgeCommand large = new("select 1e40::numeric, 'NaN'::numeric", _connection);
        await using ShardForgeDataReader reader = await large.ExecuteReaderAsync();
        Assert.That(await reader.ReadAsync());
        Assert.Throws<OverflowException>(() => reader.GetDecimal(0));
        Assert.That(reader.GetString(0), Is.EqualTo("1" + new string('0', 40)));
        Assert.That(reader.GetString(1), Is.EqualTo("NaN"));
    }

    [Test]
    public async Task A_float_is_read_as_a_decimal_without_the_noise_of_its_last_digits()
    {
        await using ShardForgeCommand command =
            new("select 0.1::float8, 14.1::float4, array[-1.23e-5::float8], 'NaN'::float8, 1e30::float8", _connection);
        await using ShardForgeDataReader reader = await command.ExecuteReaderAsync();
        Assert.That(await reader.ReadAsync());
        Assert.That((reader.GetDecimal(0), reader.GetDecimal(1)), Is.EqualTo((0.1m, 14.1m)));
        Assert.That(reader.GetFieldValue<decimal[]>(2), Is.EqualTo([-0.0000123m]));
        Assert.Throws<OverflowException>(() => reader.GetDecimal(3));
        Assert.Throws<OverflowException>(() => reader.GetDecimal(4));
    }

    [Test]
    public async Task Column_metadata_is_available_before_the_first_row_and_a_command_returns_multiple_result_sets()
    {
        await using ShardForgeCommand command =
            new("select id, name::varchar(20) as n from t where id < 3 order by id; select 1 where false; select 2", _connection);
        await using ShardForgeDataReader reader = await command.ExecuteReaderAsync();
        Assert.That((reader.FieldCount, reader.GetName(1), reader.GetFieldType(0), reader.GetDataTypeName(1)),
            Is.EqualTo((2, "n", typeof(int), "character varying(20)")));
        Assert.That(reader.GetColumnSchema().Select(static column => column.ColumnName), Is.EqualTo(new[] { "id", "n" }));
        Assert.That(reader.HasRows && await reader.ReadAsync() && reader.GetInt32(0) == 1 && reader.GetInt64(0) == 1
            && (string)reader["n"] == "n1");
        Assert.That(await reader.NextResultAsync());
        Assert.That(reader.HasRows, Is.False);
        Assert.That(await reader.ReadAsync(), Is.False);
        Assert.That(await reader.NextResultAsync() && await reader.ReadAsync() && reader.GetFieldValue<long>(0) == 2);
        Assert.That(await reader.NextResultAsync(), Is.False);
    }

    [Test]
    public async Task A_multi_statement_command_is_atomic()
    {
        ShardForgeSqlException error = (await Assert.ThrowsAsync<ShardForgeSqlException>(
            () => ExecuteAsync("insert into t values (6000, 'a'); insert into t values (1, 'b')")))!;
        Assert.That((error.SqlState, error.TableName, error.ConstraintName, error.IsTransient),
            Is.EqualTo(("23505", "t", "t_pkey", false)));
        Assert.That(error.Detail, Is.EqualTo("Key (id)=(1) already exists."));
        Assert.That(await ScalarAsync("select count(*) from t where id = 6000"), Is.EqualTo(0));
        Assert.That(await ExecuteAsync("insert into t values (6000, 'a'); update t set name = 'x' where id in (1, 2)"), Is.EqualTo(3));

        await using ShardForgeBatch batch = _connection.CreateBatch();
        batch.BatchCommands.Add(new ShardForgeBatchCommand(
            "insert into t values ($1, 'batch')")
        { Parameters = { new ShardForgeParameter(null, 7000) } });
        batch.BatchCommands.Add(new ShardForgeBatchCommand("insert into t values (1, 'b')"));
        await Assert.ThrowsAsync<ShardForgeSqlException>(() => batch.ExecuteNonQueryAsync());
        Assert.That(await ScalarAsync("select count(*) from t where id = 7000"), Is.EqualTo(0));
    }

    [Test]
    public async Task A_transaction_has_savepoints_and_is_rolled_back_when_it_is_disposed()
    {
        await using (ShardForgeDbTransaction transaction = await _connection.BeginTransactionAsync())
        {
            await ExecuteAsync("update t set name = 'first' where id = 1");
            await transaction.SaveAsync("here");
            await Assert.ThrowsAsync<ShardForgeSqlException>(() => ExecuteAsync("select nothing"));
            Assert.That((await Assert.ThrowsAsync<ShardForgeSqlException>(() => ExecuteAsync("select 1")))!.SqlState, Is.EqualTo("25P02"));
            await transaction.RollbackAsync("here");
            await ExecuteAsync("update t set name = 'second' where id = 2");
            await transaction.CommitAsync();
        }

        Assert.That(await ScalarAsync("select string_agg(name, ' ' order by id) from t where id < 4"), Is.EqualTo("first second n3"));
        await using (await _connection.BeginTransactionAsync(System.Data.IsolationLevel.Serializable))
            await ExecuteAsync("delete from t");
        Assert.That(await ScalarAsync("select count(*) from t"), Is.EqualTo(5000));
    }

    [Test]
    public async Task A_key_and_a_row_are_committed_together()
    {
        await using (ShardForgeDbTransaction both = await _connection.BeginTransactionAsync())
        {
            await both.KeyValues.PutAsync("key", "value");
            await ExecuteAsync("insert into t values (6000, 'row')");
            Assert.That(await _node.GetStringAsync("key"), Is.Null);
            await both.CommitAsync();
        }

        Assert.That(await _node.GetStringAsync("key"), Is.EqualTo("value"));
        await using (ShardForgeDbTransaction neither = await _connection.BeginTransactionAsync())
        {
            await neither.KeyValues.DeleteAsync("key");
            await ExecuteAsync("delete from t where id = 6000");
        }

        Assert.That(await _node.GetStringAsync("key"), Is.EqualTo("value"));
        Assert.That(await ScalarAsync("select name from t where id = 6000"), Is.EqualTo("row"));
    }

    [Category("Slow")]
    [Test]
    public async Task Timeout_and_cancellation_abort_a_statement_with_57014()
    {
        const string Endless = "select count(*) from generate_series(1, 100000) a, generate_series(1, 100000) b";
        await using ShardForgeCommand command = new(Endless, _connection) { CommandTimeout = 1 };
        Assert.That((await Assert.ThrowsAsync<ShardForgeSqlException>(() => command.ExecuteScalarAsync()))!.SqlState, Is.EqualTo("57014"));
        using CancellationTokenSource cancel = new(TimeSpan.FromMilliseconds(50));
        Assert.That((await Assert.ThrowsAsync<ShardForgeSqlException>(() => command.ExecuteScalarAsync(cancel.Token)))!.SqlState,
            Is.EqualTo("57014"));
        Assert.That(await ScalarAsync("select 1"), Is.EqualTo(1));
    }

    [Test]
    public async Task A_lookup_join_fetches_its_rows_in_batches()
    {
        await ExecuteAsync("create table u (id int primary key, t_id int)");
        await ExecuteAsync("insert into u select i, i % 6000 from generate_series(1, 9000) i");
        Assert.That(await ScalarAsync("select count(*) from u join t on t.id = u.t_id"), Is.EqualTo(8000));
        Assert.That(await ScalarAsync("select count(*) - count(t.id) from u left join t on t.id = u.t_id"), Is.EqualTo(1000));
        Assert.That(await ScalarAsync("select count(distinct r) from (select random() as r from u) s"), Is.EqualTo(9000));
    }

    [Test]
    public void Synchronous_members_work_too()
    {
        using DbCommand command = _node.Sql.CreateCommand("select id from t order by id");
        using DbDataReader reader = command.ExecuteReader();
        int count = 0;
        while (reader.Read())
            count++;
        Assert.That(count, Is.EqualTo(5000));
    }
}
