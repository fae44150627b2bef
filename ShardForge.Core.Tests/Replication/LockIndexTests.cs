using ShardForge.Mvcc;
using ShardForge.Replication.Locks;

namespace ShardForge.Tests.Replication;

internal sealed class LockIndexTests
{
    private static readonly LockRecord s_record = new() { MinimumCommit = new(1), Transaction = default, Start = default, Primary = [] };

    [Test]
    public async Task The_lock_index_matches_a_dictionary_and_a_reader_never_misses_a_held_lock()
    {
        int seed = TestContext.CurrentContext.Random.Next();
        TestContext.Out.WriteLine($"seed {seed}");
        System.Random random = new(seed);
        LockIndex index = new();
        HeldLock[] staying = [.. Enumerable.Range(-20, 20).Select(LockOf)];
        Array.ForEach(staying, index.Put);
        Task writer = Task.Run(() =>
        {
            foreach (int keyCount in new[] { 30, 20_000, 300 })
            {
                Dictionary<int, HeldLock> model = [];
                for (int step = 0; step < 20_000; step++)
                {
                    int key = random.Next(keyCount);
                    HeldLock fresh = LockOf(key);
                    if (index.Find(fresh.Key) != model.GetValueOrDefault(key) || index.Remove(fresh))
                        Assert.Fail($"key {key} of {keyCount} at step {step}");
                    if (random.Next(2) == 0 && model.Remove(key, out HeldLock? gone))
                        index.Remove(gone);
                    else
                        index.Put(model[key] = fresh);
                }

                Assert.That(model.Values.All(index.Remove), Is.True);
                Assert.That(index.All(), Is.EquivalentTo(staying));
            }
        });
        while (!writer.IsCompleted)
            Assert.That(staying.All(held => index.Find(held.Key) == held), Is.True);
        await writer;
    }

    private static HeldLock LockOf(int key) => new(BitConverter.GetBytes(key), s_record, 0, Timestamp.Max, TaskCreationOptions.None);
}
