using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Oltp;

/// <summary>A workload with its tables. It is the same for every product.</summary>
internal interface IWorkload
{
    string Name { get; }

    /// <summary>Workloads with the same value use the same tables, which are loaded once.</summary>
    string Schema { get; }

    Task LoadAsync(SqlServers servers);

    /// <summary>Runs clients that send each transaction when the previous one has ended, spread over the nodes.</summary>
    Task<Throughput> RunAsync(SqlServers servers, int clients, int seconds);

    /// <summary>Throws if the tables are not in a state that the transactions can have produced.</summary>
    void Check(SqlServers servers);
}

/// <summary>The transactions that a run has completed, and the attempts that ended with a serialization failure or a deadlock.</summary>
internal sealed record Throughput(long Count, double PerSecond, long Retries);
