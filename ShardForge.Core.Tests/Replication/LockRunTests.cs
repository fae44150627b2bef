using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;

namespace ShardForge.Tests.Replication;

/// <summary>Compares a lock table that gets runs of keys with one that gets the same keys one by one (R59).</summary>
internal sealed class LockRunTests
{
    private const int KeyCount = 400;

    private static readonly RowLockLevel[] s_levels =
        [new(RowLockMode.KeyShare), new(RowLockMode.NoKeyUpdate, Writes: true), new(RowLockMode.Update), RowLockLevel.Writer];

    [Test]
    public void R59_A_run_locks_exactly_its_keys([Range(1, 4)] int seed)
    {
        System.Random random = new(seed);
        (RowLockTable whole, RowLockTable single) = (Create(), Create());
        for (int step = 0; step < 300; step++)
        {
            (OperationId owner, RowLockLevel level) = (new(1, (ulong)random.Next(4)), s_levels[random.Next(s_levels.Length)]);
            (int first, int stride, int action) = (random.Next(KeyCount), random.Next(1, 3), random.Next(8));
            byte[][] keys = [.. Enumerable.Range(0, random.Next(2) == 0 ? 3 : 45).Select(n => Key(first + (n * stride)))];
            RowLockRequest request = new()
            {
                Step = RowLockStep.Try,
                Transaction = owner,
                Items = Array.ConvertAll(keys, key => new RowLockItem(key, level, RowLockKeep.Always)),
                ListedPrefix = [],
            };
            if (action < 3)
            {
                Assert.That(Lock(whole, request), Is.EqualTo(request.Items.SelectMany(item => Lock(single, request with { Items = [item] }))
                    .ToArray()), $"seed {seed}, step {step}");
            }

            WriteRun writes = [.. keys.Select(static key => new KeyWrite(key, null))];
            string[] seen = [.. new[] { whole, single }.Select(table =>
            {
                if (action is 3 or 4)
                    table.End(owner);
                else if (action == 5)
                    table.Lower(request, request.Items);
                else if (action == 6)
                    table.Yield(owner, writes, static write => write.Key[^3] % 16 == 0, static _ => 1);
                return Describe(table, request);
            })];
            Assert.That(seen[0], Is.EqualTo(seen[1]), $"seed {seed}, step {step}");
        }
    }

    [Test]
    public void R95_A_prewrite_releases_a_run_only_of_new_keys([Values] bool isNew)
    {
        (RowLockTable table, OperationId owner) = (Create(), new(1, 1));
        byte[][] keys = [.. Enumerable.Range(0, 40).Select(Key)];
        RowLockItem[] items = Array.ConvertAll(keys, key => new RowLockItem(key, s_levels[isNew ? 3 : 1], RowLockKeep.Always));
        Lock(table, new RowLockRequest { Step = RowLockStep.Try, Transaction = owner, Items = items });
        WriteRequest prewrite = new() { Id = owner, KnownTimestamp = default, Writes = [.. keys.Select(key => new KeyWrite(key, key))] };
        Assert.That(table.TryEnd(prewrite with { Writes = prewrite.Writes[1..] }), Is.False);
        Assert.That(table.TryEnd(prewrite), Is.EqualTo(isNew));
        Assert.That(table.Count, Is.EqualTo(isNew ? 0 : keys.Length));
    }

    private static string Describe(RowLockTable table, RowLockRequest request) => string.Join(' ',
        table.Count,
        string.Concat(table.ListBlocked(request)!.Select(static key => Convert.ToHexString(key.Span)).Order(StringComparer.Ordinal)),
        string.Concat(request.Items.Select(item => table.FindHolder(item.Key, request.Transaction) is null)),
        string.Concat(Enumerable.Range(0, KeyCount).Select(n => table.LevelOf(request.Transaction, Key(n)).Encoded)));

    private static RowLockOutcome[] Lock(RowLockTable table, RowLockRequest request)
    {
        RowLockResult[] results = new RowLockResult[request.Items.Count];
        table.TryLock(request, results);
        return Array.ConvertAll(results, static result => result.Outcome);
    }

    private static byte[] Key(int n) => NamespaceKey.Create(KeyNamespace.Tables, [0x81, 100, 0x81, 1, (byte)(n >> 8), (byte)n], default);

    private static RowLockTable Create() =>
        new(new ShardShape(default, SlotRange.All, PartitionRule.WholeKey), TimeProvider.System, TimeSpan.FromHours(1), default)
        {
            Recovery = Task.CompletedTask,
        };
}
