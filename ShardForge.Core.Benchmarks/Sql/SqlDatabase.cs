using System.Data.Common;
using Microsoft.Data.Sqlite;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql;

/// <summary>A database that the SQL benchmark reaches through a <see cref="DbConnection"/>.</summary>
/// <param name="Name">The name in the results.</param>
/// <param name="OpenAsync">Opens a session with the settings that are usual for this database.</param>
/// <param name="Owner">Stops the database when it is disposed.</param>
internal sealed record SqlDatabase(string Name, Func<Task<DbConnection>> OpenAsync, IAsyncDisposable Owner)
{
    public static async Task<SqlDatabase> StartShardForgeAsync(string folder)
    {
        ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = Path.Combine(folder, "shardforge") });
        return new("ShardForge", async () => await node.Sql.OpenConnectionAsync(), node);
    }

    public static Task<SqlDatabase> StartSqliteAsync(string folder)
    {
        string text = $"Data Source={Path.Combine(folder, "sqlite.db")};Default Timeout=60";
        return Task.FromResult(new SqlDatabase("SQLite", async () =>
        {
            SqliteConnection connection = new(text);
            await connection.OpenAsync();
            await using SqliteCommand set = connection.CreateCommand();
            set.CommandText = "pragma journal_mode = wal; pragma synchronous = full; pragma cache_size = -262144; pragma mmap_size = 1073741824";
            await set.ExecuteNonQueryAsync();
            return connection;
        }, new SqlitePools()));
    }

    /// <returns>The running server, or null if PostgreSQL is not installed.</returns>
    public static SqlDatabase? TryStartPostgres()
    {
        // These are the usual tuning settings for a machine of this size. Commits stay durable.
        PostgresPeer? server = PostgresPeer.TryStart("shared_buffers=2GB", "effective_cache_size=8GB", "work_mem=64MB", "maintenance_work_mem=512MB",
            "max_wal_size=8GB", "random_page_cost=1.1", "synchronous_commit=on");
        if (server is null)
            return null;
        NpgsqlDataSource source = NpgsqlDataSource.Create(
            $"Host={server.SocketFolder};Port={server.Port};Username=bench;Database=postgres;"
            + "Max Auto Prepare=50;Auto Prepare Min Usages=1;Command Timeout=600");
        return new("PostgreSQL", async () => await source.OpenConnectionAsync(), new Server(server, source));
    }

    private sealed class SqlitePools : IAsyncDisposable
    {
        public ValueTask DisposeAsync()
        {
            SqliteConnection.ClearAllPools();
            return default;
        }
    }

    private sealed class Server(PostgresPeer server, NpgsqlDataSource source) : IAsyncDisposable
    {
        public async ValueTask DisposeAsync()
        {
            await source.DisposeAsync();
            server.Dispose();
        }
    }
}
