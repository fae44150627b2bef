using System.Buffers.Binary;
using ShardForge.Benchmarks.Replication;

namespace ShardForge.Benchmarks.Transactions;

/// <summary>
/// The transfer on three etcd processes: two reads, then one <c>Txn</c> that writes if neither key has changed. Conflicts are retried with
/// exponential backoff.
/// </summary>
internal sealed class EtcdTransfers(string binary) : ITransfers
{
    private static readonly double[] s_pauseMilliseconds = [0, 1, 2, 4, 8, 16, 32];
    private readonly EtcdUnderTest _etcd = new(binary);

    public string Name => "etcd";

    public bool HasShards => false;

    public async Task StartAsync(byte[][] accounts)
    {
        await _etcd.StartAsync();
        await Parallel.ForEachAsync(
            accounts, new ParallelOptions { MaxDegreeOfParallelism = 32 },
            async (account, _) => await _etcd.PutAsync(account[^1], account, ShardForgeTransfers.Number(0)));
        await _etcd.RestartAsync();
    }

    public async ValueTask<int> TransferAsync(int caller, byte[] from, byte[] to)
    {
        for (int runs = 1; ; runs++)
        {
            (byte[] a, long aRevision) = await _etcd.GetWithRevisionAsync(caller, from);
            (byte[] b, long bRevision) = await _etcd.GetWithRevisionAsync(caller, to);
            long first = BinaryPrimitives.ReadInt64LittleEndian(a), second = BinaryPrimitives.ReadInt64LittleEndian(b);
            if (await _etcd.PutIfUnchangedAsync(
                caller, (from, aRevision, ShardForgeTransfers.Number(first - 1)), (to, bRevision, ShardForgeTransfers.Number(second + 1))))
                return runs;
            double cap = s_pauseMilliseconds[Math.Min(runs, s_pauseMilliseconds.Length) - 1];
            if (cap > 0)
                await Task.Delay(TimeSpan.FromMilliseconds(cap * Random.Shared.NextDouble()));
        }
    }

    public async ValueTask<long> SumAsync(byte[][] accounts)
    {
        long sum = 0;
        foreach (byte[] account in accounts)
            sum += BinaryPrimitives.ReadInt64LittleEndian(await _etcd.GetAsync(0, account));
        return sum;
    }

    public ValueTask DisposeAsync() => _etcd.DisposeAsync();
}
