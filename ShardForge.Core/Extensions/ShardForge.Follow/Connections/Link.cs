using System.Net.Sockets;
using Npgsql;

namespace ShardForge.Follow.Connections;

/// <summary>One SQL session, whose results are text and whose errors name their side. Disposing it rolls back what is open.</summary>
internal sealed class Link(Endpoint endpoint, NpgsqlConnection connection, CancellationToken cancellationToken) : IAsyncDisposable
{
    private KeyValuePair<string, string>[] _settings = [];

    public Endpoint Endpoint => endpoint;

    public int Version { get; } = connection.PostgreSqlVersion.Major;

    public static string Quote(string name) => $"\"{name.Replace("\"", "\"\"", StringComparison.Ordinal)}\"";

    public static string Literal(string text) => $"'{text.Replace("'", "''", StringComparison.Ordinal)}'";

    /// <returns>The number of changed rows.</returns>
    public Task<int> ExecuteAsync(string sql, params object[] values) => GuardAsync(async () =>
    {
        await using NpgsqlCommand command = Create(sql, values);
        return await command.ExecuteNonQueryAsync(cancellationToken);
    });

    public async Task<List<string?[]>> QueryAsync(string sql, params object[] values) => (await QueryWithNamesAsync(sql, values)).Rows;

    public Task<(string[] Columns, List<string?[]> Rows)> QueryWithNamesAsync(string sql, params object[] values) => GuardAsync(async () =>
    {
        await using NpgsqlCommand command = Create(sql, values);
        command.AllResultTypesAreUnknown = true;
        await using NpgsqlDataReader reader = await command.ExecuteReaderAsync(cancellationToken);
        string[] columns = [.. Enumerable.Range(0, reader.FieldCount).Select(reader.GetName)];
        List<string?[]> rows = [];
        while (await reader.ReadAsync(cancellationToken))
            rows.Add([.. Enumerable.Range(0, reader.FieldCount).Select(at => reader.GetValue(at) as string)]);
        return (columns, rows);
    });

    /// <returns>The first column of all rows.</returns>
    public async Task<List<string>> ListAsync(string sql, params object[] values) =>
        (await QueryAsync(sql, values)).ConvertAll(static row => row[0]!);

    public async Task<string?> ScalarAsync(string sql, params object[] values) => (await QueryAsync(sql, values)).FirstOrDefault()?[0];

    public async Task<bool> ExistsAsync(string query, params object[] values) =>
        await ScalarAsync($"select exists ({query})", values) == "t";

    /// <summary>Gives the session some settings in place of those of the last call. No rollback may undo that.</summary>
    public async Task UseSettingsAsync(KeyValuePair<string, string>[] settings)
    {
        if (settings.SequenceEqual(_settings))
            return;
        await ExecuteAsync(string.Join("; ", _settings
            .Select(static old => $"select pg_catalog.set_config({Literal(old.Key)}, null, false)")
            .Concat(settings.Select(static each => $"select pg_catalog.set_config({Literal(each.Key)}, {Literal(each.Value)}, false)"))));
        _settings = settings;
    }

    /// <summary>Runs a step of an open transaction, and undoes only that step if the server refuses it.</summary>
    /// <returns>The refusal, or null.</returns>
    public async Task<ServerException?> TryAsync(Func<Task> step)
    {
        await ExecuteAsync("savepoint step");
        try
        {
            await step();
        }
        catch (ServerException refusal) when (refusal is { IsTransient: false, SqlState: not null })
        {
            await ExecuteAsync("rollback to step; release step");
            return refusal;
        }

        await ExecuteAsync("release step");
        return null;
    }

    /// <summary>Begins a transaction, and returns the name of its snapshot.</summary>
    public async Task<string> ExportSnapshotAsync()
    {
        await ExecuteAsync("begin isolation level repeatable read read only");
        return (await ScalarAsync("select pg_export_snapshot()"))!;
    }

    public Task BeginAtSnapshotAsync(string snapshot) =>
        ExecuteAsync($"begin isolation level repeatable read read only; set transaction snapshot {Literal(snapshot)}");

    /// <summary>Passes the output of <c>COPY TO</c> on in blocks, which are valid only during the call.</summary>
    public Task CopyOutAsync(string query, Func<ReadOnlyMemory<byte>, Task> take) => GuardAsync(async () =>
    {
        // A stream is disposed only when it is complete, because that would read it to its end. Closing the connection ends it at once.
        Stream rows = ((StreamReader)await connection.BeginTextExportAsync($"copy ({query}) to stdout", cancellationToken)).BaseStream;
        byte[] block = new byte[1 << 16];
        for (int length = block.Length; length == block.Length;)
        {
            length = await rows.ReadAtLeastAsync(block, block.Length, throwOnEndOfStream: false, cancellationToken);
            await take(block.AsMemory(0, length));
        }

        await rows.DisposeAsync();
        return true;
    });

    /// <summary>Runs <c>COPY FROM</c> with the blocks that <paramref name="produce"/> gives to its argument.</summary>
    public Task CopyInAsync(string table, Func<Func<ReadOnlyMemory<byte>, Task>, Task> produce) => GuardAsync(async () =>
    {
        Stream rows = ((StreamWriter)await connection.BeginTextImportAsync($"copy {table} from stdin", cancellationToken)).BaseStream;
        await produce(block => GuardAsync(async () =>
        {
            await rows.WriteAsync(block, cancellationToken);
            return true;
        }));
        await rows.DisposeAsync();
        return true;
    });

    public async ValueTask DisposeAsync()
    {
        try
        {
            await connection.DisposeAsync();
        }
        catch (Exception error) when (error is NpgsqlException or InvalidOperationException or OperationCanceledException)
        {
            // The connection is broken, and the error that broke it is already on its way.
        }
    }

    private NpgsqlCommand Create(string sql, object[] values)
    {
#pragma warning disable CA2100 // Names are quoted, and values are parameters.
        NpgsqlCommand command = new(sql, connection);
#pragma warning restore CA2100
        foreach (object value in values)
            command.Parameters.Add(new NpgsqlParameter { Value = value });
        return command;
    }

    private async Task<T> GuardAsync<T>(Func<Task<T>> call)
    {
        try
        {
            return await call();
        }
        catch (Exception error) when (error is not (OperationCanceledException or FollowException))
        {
            cancellationToken.ThrowIfCancellationRequested();
            throw ServerException.Of(endpoint, error, isBroken: connection.State != System.Data.ConnectionState.Open);
        }
    }
}

/// <summary>A server has refused something, or cannot be reached.</summary>
internal sealed class ServerException(Endpoint endpoint, string reason, Exception inner, bool isTransient)
    : FollowException($"The {endpoint.Side} failed: {reason}", inner)
{
    public Endpoint Endpoint => endpoint;

    public string Reason => reason;

    public string? SqlState => (InnerException as PostgresException)?.SqlState;

    public bool IsTransient => isTransient;

    public static ServerException Of(Endpoint endpoint, Exception error, bool isBroken = false) => error switch
    {
        ServerException known => known,

        // The classes are those of connections, rolled back transactions, resources, operators and the system. A slot that is
        // still in use (55006) is free once the server has noticed the end of its last reader.
        PostgresException refusal => new(endpoint, $"{refusal.SqlState}: {refusal.MessageText}", error,
            refusal.SqlState[..2] is "08" or "40" or "53" or "57" || refusal.SqlState is "55006" or "55P03" or "58000" or "58030"),
        _ => new(endpoint, error.InnerException is { } cause ? $"{error.Message}: {cause.Message}" : error.Message, error,
            isBroken || error is NpgsqlException { IsTransient: true } or IOException or SocketException or TimeoutException),
    };
}
