using System.Data.Common;
using System.Globalization;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;
using ShardForge.Sql;

namespace ShardForge.Benchmarks.Sql.Oltp;

/// <summary>One connection, with blocking calls and prepared statements.</summary>
[System.Diagnostics.CodeAnalysis.SuppressMessage("Security", "CA2100", Justification = "All statements are the benchmark's own.")]
internal sealed class Client : IDisposable
{
    private const string Preparing = "Max Auto Prepare=16;Auto Prepare Min Usages=1";

    private readonly DbConnection _connection;
    private readonly Func<DbConnection> _createPooled;
    private readonly Dictionary<string, DbCommand> _commands = new(StringComparer.Ordinal);

    public Client(SqlServers servers, int number, string? database = null, int? node = null)
        : this(servers.ConnectionString(node ?? number, database), number, new Random())
    {
    }

    public Client(string address, int number, Random random)
    {
        string pooled = $"{address};Pooling=true";
        _createPooled = () => new NpgsqlConnection(pooled);
        _connection = new NpgsqlConnection($"{address};Pooling=false;{Preparing}");
        _connection.Open();
        (Number, Random) = (number, random);
    }

    public Client(ShardForgeDataSource source, int number, Random random) =>
        (_createPooled, _connection, Number, Random) = (source.CreateConnection, source.OpenConnection(), number, random);

    public int Number { get; }

    public Random Random { get; }

    /// <summary>Returns a number between two bounds, which are both included.</summary>
    public int Between(int low, int high) => Random.Next(low, high + 1);

    /// <summary>Runs statements once, without preparing them.</summary>
    public void Script(string text)
    {
        foreach (string statement in text.Split(';', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries))
        {
            using DbCommand command = Create(_connection, statement);
            command.ExecuteNonQuery();
        }
    }

    /// <summary>Creates a table and fills it with COPY in the same transaction.</summary>
    public void Load(string table, string columns, IEnumerable<object?[]> rows)
    {
        using DbTransaction transaction = Begin();
        Script($"create table {table} ({columns})");
        using (TextWriter copy = ((NpgsqlConnection)_connection).BeginTextImport($"copy {table} from stdin"))
        {
            foreach (object?[] row in rows)
                copy.Write(string.Join('\t', row.Select(ToCopyText)) + '\n');
        }

        transaction.Commit();
    }

    /// <summary>Runs a COPY that reads these bytes, or one whose output is discarded if they are null.</summary>
    public void Copy(string statement, byte[]? data)
    {
        if (_connection is ShardForgeConnection own)
        {
            using MemoryStream input = new(data ?? []);
            (data is null ? own.CopyToAsync(statement, Stream.Null) : own.CopyFromAsync(statement, input)).Wait();
        }
        else if (data is null)
        {
            using StreamReader output = (StreamReader)((NpgsqlConnection)_connection).BeginTextExport(statement);
            output.BaseStream.CopyTo(Stream.Null);
        }
        else
        {
            using StreamWriter input = (StreamWriter)((NpgsqlConnection)_connection).BeginTextImport(statement);
            input.BaseStream.Write(data);
        }
    }

    public DbTransaction Begin() => _connection.BeginTransaction();

    /// <summary>Runs a statement that must change exactly one row.</summary>
    public void Change(string text, params ReadOnlySpan<object> values)
    {
        if (Bind(text, values).ExecuteNonQuery() != 1)
            throw new InvalidOperationException($"{text} has not changed one row.");
    }

    /// <summary>Sends one statement for each row of values, all in one round trip.</summary>
    public void Batch(string text, IEnumerable<object[]> rows)
    {
        using NpgsqlBatch batch = new((NpgsqlConnection)_connection);
        foreach (object[] row in rows)
        {
            batch.BatchCommands.Add(new NpgsqlBatchCommand(text));
            batch.BatchCommands[^1].Parameters.AddRange(Array.ConvertAll(row, static value => new NpgsqlParameter { Value = value }));
        }

        batch.ExecuteNonQuery();
    }

    /// <summary>Runs a command as EF Core does: unprepared, on a pooled connection, and several statements in a transaction.</summary>
    public void Send(string text, params ReadOnlySpan<object> values)
    {
        using DbConnection connection = _createPooled();
        connection.Open();
        using DbTransaction? transaction = text.Contains(';', StringComparison.Ordinal) ? connection.BeginTransaction() : null;
        using DbCommand command = Create(connection, text, values.Length);
        for (int i = 0; i < values.Length; i++)
            (command.Parameters[i].ParameterName, command.Parameters[i].Value) = ($"p{i}", values[i]);
        using (DbDataReader reader = command.ExecuteReader())
        {
            if (!reader.HasRows && reader.RecordsAffected < 1)
                throw new InvalidOperationException($"{text} has found no row.");
            while (reader.Read())
                reader.GetValues(new object[reader.FieldCount]);
        }

        transaction?.Commit();
    }

    public List<object[]> Query(string text, params ReadOnlySpan<object> values)
    {
        using DbDataReader reader = Bind(text, values).ExecuteReader();
        List<object[]> rows = [];
        while (reader.Read())
        {
            rows.Add(new object[reader.FieldCount]);
            reader.GetValues(rows[^1]);
        }

        return rows;
    }

    /// <summary>Runs a query that counts the violations of a condition, and throws unless there are none.</summary>
    public void Require(string condition, string violations)
    {
        if (Query(violations) is not [[0L]])
            throw new InvalidOperationException($"The database violates {condition}: {violations}");
    }

    public void Dispose() => _connection.Dispose();

    private static string? ToCopyText(object? value) => Convert.ToString(value ?? @"\N", CultureInfo.InvariantCulture);

    private static DbCommand Create(DbConnection connection, string text, int parameters = 0)
    {
        DbCommand command = connection.CreateCommand();
        command.CommandText = text;
        for (int i = 0; i < parameters; i++)
            command.Parameters.Add(command.CreateParameter());
        return command;
    }

    private DbCommand Bind(string text, ReadOnlySpan<object> values)
    {
        bool isNew = !_commands.TryGetValue(text, out DbCommand? command);
        command ??= _commands[text] = Create(_connection, text, values.Length);
        for (int i = 0; i < values.Length; i++)
            command.Parameters[i].Value = values[i];
        if (isNew)
            command.Prepare();
        return command;
    }
}
