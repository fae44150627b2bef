using System.Globalization;

namespace ShardForge.Tests.Compatibility;

/// <summary>
/// The client workload of one node: puts, cross-shard transactions on private keys and on accounts that all nodes share, scans, and a
/// change feed. The clients verify everything that they read.
/// </summary>
internal sealed class ClientWork
{
    private const int PutKeyCount = 32, GroupKeyCount = 6, AccountCount = 8, AccountStart = 100;
    private readonly ShardForgeCluster _node;
    private readonly CancellationTokenSource _stop = new();
    private readonly SortedDictionary<string, string> _written = new(StringComparer.Ordinal);
    private readonly Lock _gate = new();
    private readonly List<Task> _clients = [];
    private readonly FeedReplay _feed;
    private long _acknowledgedCount;

    private ClientWork(ShardForgeCluster node, FeedReplay feed)
    {
        _node = node;
        _feed = feed;
    }

    /// <summary>Returns the number of acknowledged operations so far. Rethrows the exception of a client that has failed.</summary>
    public async Task<long> CountAsync()
    {
        foreach (Task client in _clients)
        {
            if (client.IsFaulted)
                await client;
        }

        return Interlocked.Read(ref _acknowledgedCount);
    }

    public static async Task<ClientWork> StartAsync(ShardForgeCluster node)
    {
        for (int account = 0; account < AccountCount; account++)
        {
            byte[] key = Account(account);
            await Repeated.UntilDoneAsync(async () => await node.CompareAndSetAsync(key, null, SampleValue.Bytes(Text(AccountStart))));
        }

        ClientWork work = new(node, await FeedReplay.StartAsync(node));
        work._clients.AddRange([work.PutAsync(), work.CommitAsync(), work.TransferAsync(), work.ScanAsync()]);
        return work;
    }

    /// <summary>Stops the clients, and compares the result of the change feed with a scan.</summary>
    /// <returns>The last acknowledged value of each key that only this node's clients write.</returns>
    public async Task<SortedDictionary<string, string>> StopAsync()
    {
        await _stop.CancelAsync();
        await Task.WhenAll(_clients);
        await _feed.StopAsync();
        _stop.Dispose();
        return _written;
    }

    private async Task PutAsync()
    {
        await Task.Yield();
        for (long number = 0; !_stop.IsCancellationRequested; number++)
        {
            string key = FormattableString.Invariant($"put/{_node.NodeId}/{number % PutKeyCount:00}"), value = Text(number);
            await Repeated.UntilDoneAsync(() => _node.PutAsync(SampleValue.Bytes(key), SampleValue.Bytes(value)));
            Acknowledge(key, value);
        }
    }

    private async Task CommitAsync()
    {
        await Task.Yield();
        string[] keys = [.. Enumerable.Range(0, GroupKeyCount).Select(key => FormattableString.Invariant($"group/{_node.NodeId}/{key}"))];
        for (long number = 0; !_stop.IsCancellationRequested; number++)
        {
            string value = Text(number);
            await Repeated.UntilDoneAsync(() => _node.RunInTransactionAsync(async (transaction, token) =>
            {
                foreach (string key in keys)
                    await transaction.PutAsync(SampleValue.Bytes(key), SampleValue.Bytes(value), cancellationToken: token);
                return true;
            }));
            foreach (string key in keys)
                Acknowledge(key, value);
        }
    }

    /// <summary>Moves money between accounts, in competition with the clients of other nodes.</summary>
    private async Task TransferAsync()
    {
        await Task.Yield();
        for (int number = 0; !_stop.IsCancellationRequested; number++)
        {
            byte[] from = Account(number), to = Account(number + 1 + (number % (AccountCount - 1)));
            await Repeated.UntilDoneAsync(() => _node.RunInTransactionAsync(
                async (transaction, token) =>
                {
                    long left = Number(await transaction.GetAsync(from, cancellationToken: token)), right = Number(
                        await transaction.GetAsync(to, cancellationToken: token));
                    await transaction.PutAsync(from, SampleValue.Bytes(Text(left - 1)), cancellationToken: token);
                    await transaction.PutAsync(to, SampleValue.Bytes(Text(right + 1)), cancellationToken: token);
                    return true;
                },
                new TransactionOptions { Isolation = number % 2 == 0 ? IsolationLevel.Snapshot : IsolationLevel.Serializable }));
            Interlocked.Increment(ref _acknowledgedCount);
        }
    }

    /// <summary>Checks that each snapshot has the full total, and that each group of keys comes from a single transaction.</summary>
    private async Task ScanAsync()
    {
        await Task.Yield();
        while (!_stop.IsCancellationRequested)
        {
            await Repeated.UntilDoneAsync(async () =>
            {
                long money = 0;
                await foreach (KeyValuePair<byte[], byte[]> entry in _node.ScanAsync(KeyRange.Prefix(SampleValue.Bytes("account/"))))
                    money += Number(entry.Value);
                if (money != AccountCount * AccountStart)
                    throw new InvalidOperationException(
                        $"A scan through {_node.NodeId} saw {money} in the accounts, not {AccountCount * AccountStart}.");

                Dictionary<string, string> valueByGroup = [];
                await foreach (KeyValuePair<byte[], byte[]> entry in _node.ScanAsync(KeyRange.Prefix(SampleValue.Bytes("group/"))))
                {
                    string key = SampleValue.Text(entry.Key), group = key[..key.LastIndexOf('/')], value = SampleValue.Text(entry.Value);
                    if (!valueByGroup.TryAdd(group, value) && valueByGroup[group] != value)
                        throw new InvalidOperationException(
                            $"A scan through {_node.NodeId} saw {value} under {key}, and {valueByGroup[group]} beside it.");
                }

                return true;
            });
            Interlocked.Increment(ref _acknowledgedCount);
        }
    }

    private void Acknowledge(string key, string value)
    {
        lock (_gate)
            _written[key] = value;
        Interlocked.Increment(ref _acknowledgedCount);
    }

    private static byte[] Account(int number) => SampleValue.Bytes(FormattableString.Invariant($"account/{number % AccountCount}"));

    private static string Text(long number) => number.ToString(CultureInfo.InvariantCulture);

    private static long Number(byte[]? value) => long.Parse(SampleValue.Text(value), CultureInfo.InvariantCulture);
}
