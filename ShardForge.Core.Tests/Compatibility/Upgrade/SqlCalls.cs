using Npgsql;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>Runs SQL on a node in another process, through its PostgreSQL listener.</summary>
internal static class SqlCalls
{
    public static Task<int> FindPostgresPortAsync(this DriverProcess node) => node.AskAsync<int>("postgres");

    /// <summary>Returns a connection string without blanks, which can be a word of a command to the driver.</summary>
    public static string AddressOf(int port, string user = "shardforge", string database = "postgres") =>
        $"Host=127.0.0.1;Port={port};Username={user};Database={database};Pooling=false;Timeout=60;CommandTimeout=120";

    /// <summary>Runs statements in a session of their own.</summary>
    public static async Task<string> RunAsync(this DriverProcess node, string sql)
    {
        await using NpgsqlConnection connection = await ConnectAsync(await node.FindPostgresPortAsync());
        return await connection.RunAsync(sql);
    }

    public static async Task<NpgsqlConnection> ConnectAsync(int port, string user = "shardforge", string database = "postgres")
    {
        NpgsqlConnection connection = new(AddressOf(port, user, database));
        await connection.OpenAsync();
        return connection;
    }

    /// <returns>The rows of all results, with bars between columns and blanks between rows.</returns>
    public static async Task<string> RunAsync(this NpgsqlConnection connection, string sql)
    {
        await using NpgsqlCommand command = new(sql, connection) { AllResultTypesAreUnknown = true };
        await using NpgsqlDataReader reader = await command.ExecuteReaderAsync();
        List<string> rows = [];
        do
        {
            while (await reader.ReadAsync())
                rows.Add(string.Join('|', Enumerable.Range(0, reader.FieldCount).Select(reader.GetValue)));
        }
        while (await reader.NextResultAsync());
        return string.Join(' ', rows);
    }

    /// <returns>The rows, or the SQLSTATE of the error.</returns>
    public static async Task<string> AnswerAsync(this NpgsqlConnection connection, string sql)
    {
        try
        {
            return await connection.RunAsync(sql);
        }
        catch (PostgresException error)
        {
            return error.SqlState;
        }
    }
}
