using System.Buffers.Binary;
using ShardForge.Benchmarks.Replication;

namespace ShardForge.Benchmarks.Transactions;

/// <summary>The key-value transfer on three nodes in this process, linked over TCP. Each caller stays with one node.</summary>
internal sealed class ShardForgeTransfers(int shardCount) : ITransfers
{
    private readonly ShardForgeUnderTest _cluster = new(shardCount);

    public string Name => "ours";

    public bool HasShards => true;

    public static byte[] Number(long number)
    {
        byte[] bytes = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(bytes, number);
        return bytes;
    }

    public async Task StartAsync(byte[][] accounts)
    {
        await _cluster.StartAsync();
        foreach (byte[][] chunk in accounts.Chunk(100))
        {
            WriteBatch batch = new();
            foreach (byte[] account in chunk)
                batch.Put(account, Number(0));
            await _cluster[0].WriteAsync(batch);
        }

        await _cluster.RestartAsync();
    }

    public async ValueTask<int> TransferAsync(int caller, byte[] from, byte[] to)
    {
        int runs = 0;
        await _cluster[caller % _cluster.Count].RunInTransactionAsync(
            async (transaction, token) =>
            {
                runs++;
                long a = BinaryPrimitives.ReadInt64LittleEndian(await transaction.GetAsync(from, null, token));
                long b = BinaryPrimitives.ReadInt64LittleEndian(await transaction.GetAsync(to, null, token));
                await transaction.PutAsync(from, Number(a - 1), null, token);
                await transaction.PutAsync(to, Number(b + 1), null, token);
                return 0;
            },
            new TransactionOptions { MaxAttempts = int.MaxValue });
        return runs;
    }

    public async ValueTask<long> SumAsync(byte[][] accounts)
    {
        long sum = 0;
        foreach (byte[]? value in await _cluster[0].GetManyAsync([.. accounts.Select(static account => (ReadOnlyMemory<byte>)account)]))
            sum += BinaryPrimitives.ReadInt64LittleEndian(value);
        return sum;
    }

    public ValueTask DisposeAsync() => _cluster.DisposeAsync();
}
