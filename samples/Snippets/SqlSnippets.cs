using System.Data.Common;
using ShardForge.Sql;

namespace ShardForge.Samples;

/// <summary>Examples for the SQL pages under docs/.</summary>
public static class SqlSnippets
{
    public static async Task<string?> RunAsync(ShardForgeCluster db, byte[] key, byte[] value)
    {
        // snippet: sql-first
        await using (DbCommand create = db.Sql.CreateCommand("create table users (id int primary key, name text not null)"))
            await create.ExecuteNonQueryAsync();
        await using (DbCommand insert = db.Sql.CreateCommand("insert into users values (42, 'Ann'), (43, 'Bob')"))
            await insert.ExecuteNonQueryAsync();
        await using DbCommand find = db.Sql.CreateCommand("select name from users where id = @id");
        find.Parameters.Add(new ShardForgeParameter("id", 42));
        string? name = (string?)await find.ExecuteScalarAsync();
        // end

        // snippet: sql-both
        await using ShardForgeConnection connection = await db.Sql.OpenConnectionAsync();
        await using ShardForgeDbTransaction both = await connection.BeginTransactionAsync();
        await both.KeyValues.PutAsync(key, value);
        await using (ShardForgeCommand rename = new("update users set name = 'Anna' where id = 42", connection))
            await rename.ExecuteNonQueryAsync();
        await both.CommitAsync();
        // end
        return name;
    }

    public static async Task<(long, string)> CopyAndHearAsync(ShardForgeCluster db, CancellationToken cancellationToken)
    {
        // snippet: sql-copy
        await using ShardForgeConnection connection = await db.Sql.OpenConnectionAsync(cancellationToken);
        await using FileStream file = File.OpenRead("users.csv");
        long rows = await connection.CopyFromAsync("copy users from stdin (format csv, header match)", file, cancellationToken);
        // end

        // snippet: sql-listen
        await using (ShardForgeCommand listen = new("listen jobs", connection))
            await listen.ExecuteNonQueryAsync(cancellationToken);
        ShardForgeNotification job = await connection.WaitForNotificationAsync(cancellationToken);
        // end
        return (rows, job.Payload);
    }

    public static async Task ListenAsync(string password)
    {
        // snippet: postgres-listener
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            DataDirectory = "data",
            Postgres = new PostgresListenerOptions { AdministratorPassword = password },     // 127.0.0.1:5432
        });
        // end
    }
}
