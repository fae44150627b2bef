using ShardForge.Sql;
using ShardForge.Transactions.Locks;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Helpers that run a statement and return its result as text, with bars between columns and spaces between rows.</summary>
internal static class SqlCalls
{
    /// <summary>The timeout that detects a hang, set far above what a busy machine needs.</summary>
    public static readonly TimeSpan Limit = TimeSpan.FromSeconds(90);

    public static async Task<string> RunAsync(this ShardForgeConnection connection, string text)
    {
        await using ShardForgeCommand command = new(text, connection) { CommandTimeout = (int)Limit.TotalSeconds };
        await using ShardForgeDataReader reader = await command.ExecuteReaderAsync();
        List<string> rows = [];
        do
        {
            while (await reader.ReadAsync())
                rows.Add(
                    string.Join('|', Enumerable.Range(0, reader.FieldCount).Select(i => reader.IsDBNull(i) ? "" : reader.GetString(i))));
        }
        while (await reader.NextResultAsync());
        return string.Join(' ', rows);
    }

    public static async Task<string> RunAsync(this ShardForgeCluster node, string text)
    {
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        return await connection.RunAsync(text);
    }

    /// <summary>Opens a session and runs the text in it.</summary>
    public static async Task<ShardForgeConnection> OpenAsync(this ShardForgeCluster node, string text)
    {
        ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await connection.RunAsync(text);
        return connection;
    }

    /// <summary>
    /// Drops a transaction's table and row locks as if it had no lease, so that only validation protects it.
    /// </summary>
    public static async Task LoseLocksAsync(this ShardForgeConnection connection)
    {
        TransactionRowLocks rows = connection.Session.Transaction.Store!.Transaction.Rows;
        rows.End();
        connection.Session.TableLocks.ReleaseSince(mark: 0);
        await Task.WhenAll(rows.Released, connection.Session.TableLocks.Released);
    }

    /// <summary>Drops a transaction's locks and ends its lease, as a roll call does after its node has paused (R102).</summary>
    public static async Task LoseLeaseAsync(this ShardForgeConnection connection)
    {
        NodeLockLease lease = connection.Session.Engine.Client.Context.LockLease!;
        await lease.EndAsync(lease.All.Live.Where(each => each.NodeId == lease.NodeId));
        await lease.RefreshAsync();
        await connection.LoseLocksAsync();
    }

    /// <returns>The SQLSTATE, or "done".</returns>
    public static async Task<string> StateAsync(this Task statement)
    {
        try
        {
            await statement;
            return "done";
        }
        catch (ShardForgeSqlException error)
        {
            return error.SqlState!;
        }
    }

    /// <summary>Polls a condition, and ignores the errors that an election causes.</summary>
    public static async Task UntilAsync(Func<Task<bool>> holds, string what)
    {
        using CancellationTokenSource limit = new(Limit);
        using PeriodicTimer timer = new(TimeSpan.FromMilliseconds(40));
        do
        {
            try
            {
                if (await holds())
                    return;
            }
            catch (Exception error) when (error is ShardUnavailableException or ShardForgeSqlException { SqlState: "57P03" })
            {
                // No leader yet.
            }
        }
        while (!limit.IsCancellationRequested && await timer.WaitForNextTickAsync());
        Assert.Fail($"Waited in vain for {what}.");
    }
}
