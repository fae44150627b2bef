using ShardForge.Replication.Protocol;
using ShardForge.Transactions;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Transactions;

/// <summary>The rows of one table in stub shards, which answer reads in pages of three. Shard 2 may split at any of its reads.</summary>
internal sealed class StubTable : IAsyncDisposable
{
    private readonly Lock _gate = new();
    private int _readsBeforeSplit;

    public StubTable(int splitsAt = -1)
    {
        _readsBeforeSplit = splitsAt;
        for (int n = 0; n < 48; n += 2)
            Rows[Key(n)] = [(byte)n];
        Answer = call => Read(call, Rows);
        World.Answer = call =>
        {
            lock (_gate)
            {
                if (call.Shard.Value == 2 && _readsBeforeSplit-- == 0)
                    World.Split();
                return World.Current.Find(call.Shard).Epoch != call.Epoch ? Status(ShardStatus.WrongShard) : Answer(call);
            }
        };
    }

    public static KeyRange All { get; } = NamespaceKey.Prefix(KeyNamespace.Tables, [0x81, 100, 0x81, 1]);

    public StubShards World { get; } = new();

    public SortedDictionary<byte[], byte[]> Rows { get; } = new(ByteOrder.Instance);

    public Func<ShardCall, ShardResponse?> Answer { get; set; }

    /// <summary>Returns keys that ascend with the number, and are scattered over the slots.</summary>
    public static byte[] Key(int n) => Row(n * 40_503 % 65_536, (byte)n);

    public static string Show(byte[] key, byte[]? value) => $"{NamespaceKey.BytesOf(key)[^1]}={value?[0]}";

    public static List<string> Show(IEnumerable<KeyValuePair<byte[], byte[]>> rows) =>
        [.. rows.Select(static row => Show(row.Key, row.Value))];

    public static List<string> Expect(SortedDictionary<byte[], byte[]> rows, PlacedRange range, ScanOptions options) =>
        Show((options.Reverse ? rows.Reverse() : rows).Where(row => range.Contains(row.Key)).Take(options.Limit ?? int.MaxValue));

    public static void Write(ClientTransaction transaction, SortedDictionary<byte[], byte[]> seen, int n, int value)
    {
        transaction.PutOwned(Key(n), value < 0 ? null : [(byte)value]);
        if (value < 0)
            seen.Remove(Key(n));
        else
            seen[Key(n)] = [(byte)value];
    }

    public SortedDictionary<byte[], byte[]> CopyRows() => new(Rows, ByteOrder.Instance);

    public ShardResponse? Read(ShardCall call, SortedDictionary<byte[], byte[]> rows)
    {
        if (call.Request is GetManyRequest many)
        {
            ValuePage values = new(int.MaxValue);
            foreach (ReadOnlyMemory<byte> key in many.Keys.TakeWhile(IsHere).Take(3))
                values.TryAdd(rows.GetValueOrDefault(key.ToArray()));
            return Status(ShardStatus.Ok) with { Value = values.ToArray() };
        }

        if (call.Request is not ScanRequest scan)
            return null;
        KeyValuePair<byte[], byte[]>[] rest = [.. (scan.Reverse ? rows.Reverse() : rows)
            .Where(row => scan.Range.Contains(row.Key) && IsHere(row.Key))];
        KeyValuePair<byte[], byte[]>[] page = [.. rest.Take(Math.Min(3, scan.EntriesMax))];
        return Status(ShardStatus.Ok) with { Entries = page, HasMore = page.Length < rest.Length };

        bool IsHere(ReadOnlyMemory<byte> key) => World.Current.Find(key.Span).Shard == call.Shard;
    }

    public ValueTask DisposeAsync() => World.DisposeAsync();
}
