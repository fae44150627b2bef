using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Chaos;

/// <summary>
/// Checks two invariants that only serializable transactions preserve. Either of two numbers is lowered only as far as their sum allows
/// (write skew), and a prefix holds at most one key (phantoms).
/// </summary>
internal sealed class SkewWorkload : IWorkload
{
    private const int Pairs = 3, Seats = 2, Places = 4;
    private static readonly TransactionOptions s_serializable = new() { Isolation = IsolationLevel.Serializable };
    private readonly Dictionary<string, byte[]> _state = new(StringComparer.Ordinal);
    private long _done;

    public string Prefix => "skew";

    public string Describe() => $"{_done} that could skew";

    public Task PrepareAsync(ShardForgeCluster node) => Task.CompletedTask;

    public async Task CallAsync(ClientCall call)
    {
        Func<ClientCall, Task> kind = call.Random.Next(7) switch
        {
            < 3 => DrawAsync,
            < 6 => SitAsync,
            _ => static call => CheckAsync(
            call.Node, KeyRange.Prefix(Bytes("skew")))
        };
        if (await call.AttemptAsync(() => kind(call)) == Outcome.Done)
            Interlocked.Increment(ref _done);
    }

    public Task CheckAsync(ShardForgeCluster node) => CheckAsync(node, KeyRange.Prefix(Bytes(Prefix)));

    public void OnCommitted(IReadOnlyList<(string Key, byte[]? Value)> changes)
    {
        foreach ((string key, byte[]? value) in changes)
        {
            if (value is null)
                _state.Remove(key);
            else
                _state[key] = value;
        }

        Check(_state, "in the feed");
    }

    public void CheckFeed()
    {
    }

    // Snapshot isolation is enough for a read-only check, because every committed state satisfies the invariants.
    private static async Task CheckAsync(ShardForgeCluster node, KeyRange range)
    {
        Dictionary<string, byte[]> found = new(StringComparer.Ordinal);
        await foreach (KeyValuePair<byte[], byte[]> entry in node.ScanAsync(range))
            found.Add(Text(entry.Key)!, entry.Value);
        Check(found, "in a snapshot");
    }

    private static void Check(Dictionary<string, byte[]> state, string where)
    {
        for (int i = 0; i < Pairs; i++)
            Assert.That(
                NumberOf(state.GetValueOrDefault($"skew{i}/x")) + NumberOf(state.GetValueOrDefault($"skew{i}/y")),
                Is.GreaterThanOrEqualTo(0), $"write skew {where}");
        for (int i = 0; i < Seats; i++)
            Assert.That(
                state.Keys.Where(key => key.StartsWith($"skew-seat{i}/", StringComparison.Ordinal)), Is.Empty.Or.Exactly(1).Items,
                $"a phantom {where}");
    }

    private static int NumberOf(byte[]? value) => value is null ? 0 : BitConverter.ToInt32(value);

    // Withdraws the whole sum from one of the two numbers, or makes a deposit.
    private static Task DrawAsync(ClientCall call)
    {
        int pair = call.Random.Next(Pairs);
        byte[][] keys = [Bytes($"skew{pair}/x"), Bytes($"skew{pair}/y")];
        int drawn = call.Random.Next(2);
        return call.Node.RunInTransactionAsync(
            async (transaction, token) =>
            {
                int[] numbers = [NumberOf(await transaction.GetAsync(keys[0], null, token)), NumberOf(
                    await transaction.GetAsync(keys[1], null, token))];
                int sum = numbers[0] + numbers[1];
                await transaction.PutAsync(
                    keys[drawn], BitConverter.GetBytes(sum > 0 ? numbers[drawn] - sum : numbers[drawn] + 10), null, token);
                return 0;
            },
            s_serializable);
    }

    // Inserts a key under the seat's prefix if it is empty, and otherwise deletes the key that is there.
    private static Task SitAsync(ClientCall call)
    {
        int seat = call.Random.Next(Seats), place = call.Random.Next(Places);
        return call.Node.RunInTransactionAsync(
            async (transaction, token) =>
            {
                byte[]? taken = null;
                await foreach (KeyValuePair<byte[], byte[]> entry in transaction.ScanAsync(
                    KeyRange.Prefix(Bytes($"skew-seat{seat}/")), null, token))
                    taken = entry.Key;
                if (taken is null)
                    await transaction.PutAsync(Bytes($"skew-seat{seat}/{place}"), Bytes(call.Name), null, token);
                else
                    await transaction.DeleteAsync(taken, null, token);
                return 0;
            },
            s_serializable);
    }
}
