using System.Globalization;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Oltp;

/// <summary>One connection, with blocking calls and prepared statements.</summary>
[System.Diagnostics.CodeAnalysis.SuppressMessage("Security", "CA2100", Justification = "All statements are the benchmark's own.")]
internal sealed class Client : IDisposable
{
    private readonly NpgsqlConnection _connection;
    private readonly string _pooled;
    private readonly Dictionary<string, NpgsqlCommand> _commands = new(StringComparer.Ordinal);

    public Client(SqlServers servers, int number, string? database = null, int? node = null)
    {
        string address = servers.ConnectionString(node ?? number, database);
        _pooled = $"{address};Pooling=true";
        _connection = new NpgsqlConnection($"{address};Max Auto Prepare=16;Auto Prepare Min Usages=1");
        _connection.Open();
        Number = number;
    }

    public int Number { get; }

    public Random Random { get; } = new();

    /// <summary>Returns a number between two bounds, which are both included.</summary>
    public int Between(int low, int high) => Random.Next(low, high + 1);

    /// <summary>Runs statements once, without preparing them.</summary>
    public void Script(string text)
    {
        foreach (string statement in text.Split(';', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries))
        {
            using NpgsqlCommand command = new(statement, _connection);
            command.ExecuteNonQuery();
        }
    }

    /// <summary>Creates a table and fills it with COPY in the same transaction.</summary>
    public void Load(string table, string columns, IEnumerable<object?[]> rows)
    {
        using NpgsqlTransaction transaction = Begin();
        Script($"create table {table} ({columns})");
        using (TextWriter copy = _connection.BeginTextImport($"copy {table} from stdin"))
        {
            foreach (object?[] row in rows)
                copy.Write(string.Join('\t', row.Select(ToCopyText)) + '\n');
        }

        transaction.Commit();
    }

    public NpgsqlTransaction Begin() => _connection.BeginTransaction();

    /// <summary>Runs a statement that must change exactly one row.</summary>
    public void Change(string text, params ReadOnlySpan<object> values)
    {
        if (Bind(text, values).ExecuteNonQuery() != 1)
            throw new InvalidOperationException($"{text} has not changed one row.");
    }

    /// <summary>Sends one statement for each row of values, all in one round trip.</summary>
    public void Batch(string text, IEnumerable<object[]> rows)
    {
        using NpgsqlBatch batch = new(_connection);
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
        using NpgsqlConnection connection = new(_pooled);
        connection.Open();
        using NpgsqlTransaction? transaction = text.Contains(';', StringComparison.Ordinal) ? connection.BeginTransaction() : null;
        using NpgsqlCommand command = new(text, connection);
        for (int i = 0; i < values.Length; i++)
            command.Parameters.AddWithValue($"p{i}", values[i]);
        using (NpgsqlDataReader reader = command.ExecuteReader())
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
        using NpgsqlDataReader reader = Bind(text, values).ExecuteReader();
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

    private NpgsqlCommand Bind(string text, ReadOnlySpan<object> values)
    {
        bool isNew = !_commands.TryGetValue(text, out NpgsqlCommand? command);
        command ??= _commands[text] = new NpgsqlCommand(text, _connection);
        for (int i = 0; i < values.Length; i++)
            (isNew ? command.Parameters.Add(new NpgsqlParameter()) : command.Parameters[i]).Value = values[i];
        if (isNew)
            command.Prepare();
        return command;
    }
}
