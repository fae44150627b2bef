using System.Data.Common;
using System.Diagnostics;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Oltp;

/// <summary>A workload whose clients are threads of this process. Each sends its transactions to all nodes in turn.</summary>
internal sealed record ClientWorkload(
    string Name, string Schema, Action<Client> Load, Action<Client> Transaction, Action<Client>? Verify = null) : IWorkload
{
    /// <summary>Names the database of a client by its number. If null, all use the default one.</summary>
    public Func<int, string>? DatabaseOf { get; init; }

    public Task LoadAsync(SqlServers servers)
    {
        using Client client = new(servers, number: 0);
        Load(client);
        client.Script("vacuum analyze");
        return Task.CompletedTask;
    }

    public async Task<Throughput> RunAsync(SqlServers servers, int clients, int seconds)
    {
        Client[][] connected = [.. Enumerable.Range(0, clients).Select(number => Enumerable.Range(number, servers.Ports.Count)
            .Select(node => new Client(servers, number, DatabaseOf?.Invoke(number), node)).ToArray())];
        long count = 0, retries = 0;
        Stopwatch watch = Stopwatch.StartNew();
        await Task.WhenAll(connected.Select(ofNode => Task.Factory.StartNew(() =>
        {
            for (int turn = 0; watch.Elapsed.TotalSeconds < seconds; turn++)
            {
                if (TryRun(ofNode[turn % ofNode.Length]))
                    Interlocked.Increment(ref count);
                else
                    Interlocked.Increment(ref retries);
            }

            Array.ForEach(ofNode, static client => client.Dispose());
        }, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default)));
        return new Throughput(count, count / watch.Elapsed.TotalSeconds, retries);
    }

    /// <summary>Runs one transaction. Returns false after a serialization failure or a deadlock.</summary>
    public bool TryRun(Client client)
    {
        try
        {
            Transaction(client);
            return true;
        }
        catch (DbException error) when (error.SqlState is "40001" or "40P01")
        {
            return false;
        }
    }

    public void Check(SqlServers servers)
    {
        using Client client = new(servers, number: 0);
        Verify?.Invoke(client);
    }
}
