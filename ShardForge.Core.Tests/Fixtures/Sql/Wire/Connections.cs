using System.Data.Common;
using System.Net;
using Npgsql;
using ShardForge.Sql;
using ShardForge.Testing;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>Helpers for tests that use in-process or Npgsql connections.</summary>
internal static class Connections
{
    public static readonly TimeSpan Patience = TimeSpan.FromMinutes(1);

    public static Task<ShardForgeTestCluster> StartClusterAsync() => ShardForgeTestCluster.StartAsync(new ShardForgeTestClusterOptions
    {
        ShardCount = 1,
        OperationTimeout = Patience,
        Postgres = new PostgresListenerOptions { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), TrustLocal = true },
    });

    public static async Task<NpgsqlConnection> ConnectAsync(this ShardForgeCluster node, string settings = "")
    {
        NpgsqlConnection connection = new($"Host={node.PostgresEndPoint};Username=shardforge;Database=postgres;Pooling=false;"
            + $"Timeout=60;Command Timeout=120;{settings}");
        await connection.OpenAsync();
        return connection;
    }

    public static async Task<object?> AskAsync(this DbConnection connection, string text)
    {
        await using DbCommand command = connection.CreateCommand();
        command.CommandText = text;
        return await command.ExecuteScalarAsync();
    }

    /// <summary>Repeats a Boolean query until it returns true.</summary>
    public static async Task UntilAsync(this DbConnection connection, string condition)
    {
        using CancellationTokenSource limit = new(Patience);
        while (await connection.AskAsync(condition) is not true)
            await Task.Delay(10, limit.Token);
    }

    /// <returns>The SQLSTATE with which the work failed, or null if it succeeded.</returns>
    public static async Task<string?> StateAsync(this Task work)
    {
        try
        {
            await work;
            return null;
        }
        catch (DbException error) when (error.SqlState is not null)
        {
            return error.SqlState;
        }
    }
}
