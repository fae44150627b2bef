using ShardForge.Transactions;
using ShardForge.Transactions.Staging;

namespace ShardForge.Tests.Transactions;

/// <summary>Compares the write buffer of a SQL transaction, which orders its rows on demand, with a sorted dictionary.</summary>
internal sealed class WriteBufferTests
{
    [Test]
    public void Lookups_sizes_and_order_agree_with_a_model_through_savepoints([Range(1, 4)] int seed)
    {
        Random random = new(seed);
        TransactionWrites writes = new(Limits.Default) { Journal = new WriteJournal() };
        SortedDictionary<byte[], byte[]?> model = new(ByteOrder.Instance);
        List<(TransactionWrites.Savepoint Savepoint, SortedDictionary<byte[], byte[]?> Model)> savepoints = [];
        for (int step = 0; step < 120; step++)
        {
            for (int i = random.Next(3) == 0 ? random.Next(150) : random.Next(4); i > 0; i--)
            {
                (byte[] written, byte[]? value) = (NextKey(), random.Next(5) == 0 ? null : random.GetItems<byte>([1, 2], random.Next(9)));
                writes.Put(written, model[written] = value, lifeMilliseconds: 0);
            }

            int choice = random.Next(8);
            if (choice == 0)
            {
                savepoints.Add((writes.SetSavepoint(), new(model, ByteOrder.Instance)));
            }
            else if (choice == 1 && savepoints.Count > 0)
            {
                savepoints = savepoints[..random.Next(1, savepoints.Count + 1)];
                Assert.That(writes.TryRollbackTo(savepoints[^1].Savepoint), Is.True);
                model = new(savepoints[^1].Model, ByteOrder.Instance);
            }
            else if (choice == 2)
            {
                Assert.That(writes.Current.ToArray().Select(static each => Show(each.Key, each.Value))
                    .SequenceEqual(model.Select(static each => Show(each.Key, each.Value))), $"seed {seed}, step {step}");
            }
            else if (choice == 3)
            {
                Assert.That(writes.ToRun().Select(static each => Show(each.Key.ToArray(), each.Value?.ToArray()))
                    .SequenceEqual(model.Select(static each => Show(each.Key, each.Value))), $"seed {seed}, step {step}");
            }

            byte[] key = NextKey();
            KeyRange range = KeyRange.Prefix(key);
            Assert.That((writes.TryGet(key, out byte[]? found), found, writes.MayContain(range), writes.BufferedCount, writes.Bytes),
                Is.EqualTo((model.TryGetValue(key, out byte[]? expected), expected, model.Keys.Any(each => range.Contains(each)),
                    model.Count, model.Sum(static each => (long)each.Key.Length + (each.Value?.Length ?? 0)))),
                $"seed {seed}, step {step}");
        }

        // Some keys are of the catalog, some are prefixes of others, and some differ only after many bytes.
        byte[] NextKey() =>
        [
            .. NamespaceKey.Prefix(KeyNamespace.Tables, [0x81, (byte)random.Next(99, 102), 0x81, 1]).Start.Span,
            .. new byte[random.Next(4) * 7], .. random.GetItems<byte>([0, 1, 255], random.Next(5)),
        ];

        static string Show(byte[] key, byte[]? value) =>
            $"{Convert.ToHexString(key)}={(value is null ? "null" : Convert.ToHexString(value))}";
    }
}
