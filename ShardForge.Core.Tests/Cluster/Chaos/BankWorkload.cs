using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Chaos;

/// <summary>
/// Transfers money between accounts, with and without pessimistic locks, and checks that every snapshot has the same total.
/// </summary>
internal sealed class BankWorkload(IsolationLevel isolation) : IWorkload
{
    private const int Accounts = 6, Balance = 100;
    private readonly Dictionary<string, int> _balances = new(StringComparer.Ordinal);
    private long _transfers;

    public string Prefix => "account";

    public string Describe() => $"{_transfers} transfers";

    public async Task PrepareAsync(ShardForgeCluster node)
    {
        WriteBatch accounts = new();
        for (int i = 0; i < Accounts; i++)
            accounts.Put(KeyOf(i), BitConverter.GetBytes(Balance));
        await node.WriteAsync(accounts);
    }

    public async Task CallAsync(ClientCall call)
    {
        if (call.Random.Next(4) == 0)
            await call.AttemptAsync(() => CheckAsync(call.Node));
        else if (await call.AttemptAsync(() => TransferAsync(call)) == Outcome.Done)
            Interlocked.Increment(ref _transfers);
    }

    public async Task CheckAsync(ShardForgeCluster node)
    {
        int sum = 0;
        await foreach (KeyValuePair<byte[], byte[]> entry in node.ScanAsync(
            KeyRange.Prefix(Bytes(Prefix)), new ScanOptions { Reverse = true }))
            sum += BitConverter.ToInt32(entry.Value);
        Assert.That(sum, Is.EqualTo(Accounts * Balance));
    }

    public void OnCommitted(IReadOnlyList<(string Key, byte[]? Value)> changes)
    {
        foreach ((string key, byte[]? value) in changes)
            _balances[key] = BitConverter.ToInt32(value!);
        Assert.That(_balances.Values.Sum(), Is.EqualTo(Accounts * Balance), "a torn transfer in the feed");
    }

    public void CheckFeed() => Assert.That(_balances, Has.Count.EqualTo(Accounts));

    private static byte[] KeyOf(int number) => Bytes($"account{number}");

    private Task TransferAsync(ClientCall call)
    {
        int first = call.Random.Next(Accounts), second = (first + call.Random.Next(1, Accounts)) % Accounts, amount = call.Random.Next(10);
        bool locks = call.Random.Next(3) == 0;
        byte[] from = KeyOf(first), to = KeyOf(second);
        return call.Node.RunInTransactionAsync(
            async (transaction, token) =>
            {
                byte[]?[] balances = locks
                    ? await transaction.GetForUpdateAsync([from, to], token)
                    : await transaction.GetManyAsync([from, to], token);
                await transaction.PutAsync(from, BitConverter.GetBytes(BitConverter.ToInt32(balances[0]!) - amount), null, token);
                await transaction.PutAsync(to, BitConverter.GetBytes(BitConverter.ToInt32(balances[1]!) + amount), null, token);
                return 0;
            },
            new TransactionOptions { Isolation = isolation });
    }
}
