using System.Collections.Concurrent;
using System.Data.Common;
using System.Globalization;
using ShardForge.Benchmarks.Replication;
using ShardForge.Benchmarks.Sql;

namespace ShardForge.Benchmarks.Transactions;

/// <summary>The transfer in SQL on three nodes: two selects, two updates and an insert, at READ COMMITTED.</summary>
internal sealed class SqlTransfers(int shardCount) : ITransfers
{
    private const int NumberBytes = 5;

    private readonly ShardForgeUnderTest _cluster = new(shardCount);
    private readonly ConcurrentDictionary<int, Func<long, long, Task>> _sessions = new();

    public string Name => "ours in SQL";

    public bool HasShards => true;

    public async Task StartAsync(byte[][] accounts)
    {
        await _cluster.StartAsync();
        await using (DbCommand create = _cluster[0].Sql.CreateCommand(
            $"{string.Join(';', SqlWorkload.Tables)}; insert into accounts select i, 0 from generate_series(0, {accounts.Length - 1}) i"))
        {
            await create.ExecuteNonQueryAsync();
        }

        await _cluster.RestartAsync();
    }

    public async ValueTask<int> TransferAsync(int caller, byte[] from, byte[] to)
    {
        Func<long, long, Task> transfer = _sessions.GetOrAdd(
            caller, static (caller, nodes) => SqlWorkload.PrepareTransfer(nodes[caller % nodes.Count].Sql.OpenConnection()), _cluster);
        for (int runs = 1; ; runs++)
        {
            try
            {
                await transfer(NumberOf(from), NumberOf(to));
                return runs;
            }
            catch (DbException error) when (error.IsTransient)
            {
                // Retry, as an application would.
            }
        }
    }

    public async ValueTask<long> SumAsync(byte[][] accounts)
    {
        await using DbCommand sum = _cluster[0].Sql.CreateCommand("select sum(balance)::bigint from accounts");
        return (long)(await sum.ExecuteScalarAsync())!;
    }

    public ValueTask DisposeAsync() => _cluster.DisposeAsync();

    private static long NumberOf(byte[] account) => long.Parse(account.AsSpan(^NumberBytes..), CultureInfo.InvariantCulture);
}
