using ShardForge.Replication.Protocol;
using ShardForge.Transactions.Commits;

namespace ShardForge.Tests.Transactions;

internal sealed class KeyReadTimestampsModelTests
{
    [Category("Slow")]
    [Test]
    public void Keys_keep_their_first_read_timestamp_in_any_order([Values(10, 5_000)] int count, [Values(0, 5, 100)] int strayPercent)
    {
        Random random = new(count + strayPercent);
        KeyReadTimestamps moments = new();
        Dictionary<int, Timestamp> model = [];
        for (int i = 0; i < count; i++)
        {
            int added = random.Next(100) < strayPercent ? random.Next(count) : i;
            moments.Add(Key(added), new Timestamp((ulong)i + 1));
            model.TryAdd(added, new Timestamp((ulong)i + 1));
        }

        int[] written = [.. Enumerable.Range(0, count).Where(static key => key % 3 != 0)];
        Timestamp[] taken = moments.Take(
            [.. written.Select(static key => new KeyWrite(Key(key), Key(key)))], out ILookup<Timestamp, ReadOnlyMemory<byte>>? others);

        Assert.That(taken, Is.EqualTo(written.Select(key => model.GetValueOrDefault(key))));
        Assert.That(others?.Select(static each => each.Key) ?? [], Is.EquivalentTo(model.Keys.Except(written).Select(key => model[key])));
    }

    private static byte[] Key(int number) => [(byte)(number >> 8), (byte)(number & 0xFF)];
}
