namespace ShardForge.Benchmarks.Transactions;

/// <summary>A three-node cluster on which the transaction benchmark transfers money between accounts.</summary>
internal interface ITransfers : IAsyncDisposable
{
    string Name { get; }

    /// <summary>Whether the system is sharded, so that the placement of two accounts matters.</summary>
    bool HasShards { get; }

    /// <summary>Starts the cluster with every balance at zero, and restarts it so that the load leaves nothing in memory.</summary>
    Task StartAsync(byte[][] accounts);

    /// <summary>Reads both accounts and moves one unit between them, retrying until the commit is durable on two of three nodes.</summary>
    /// <returns>The number of attempts.</returns>
    ValueTask<int> TransferAsync(int caller, byte[] from, byte[] to);

    /// <summary>Adds up all balances. The sum is zero unless atomicity or isolation was violated.</summary>
    ValueTask<long> SumAsync(byte[][] accounts);
}
